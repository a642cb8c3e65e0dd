// Adds a quick function's result to the reply that has deferred its run, which saves the step that would collect it.
//
// The node commits either the reply or its revision, and does not say which. So the job keeps its result too.

import { MAX_STATE } from "../base/limits.js";
import { later } from "./job.js";
import { withNext } from "./journal.js";

/** @import { Fields } from "../base/json.js" */
/** @import { JournalText } from "./journaltext.js" */

/** The node waits only a few milliseconds, but may read the reply late. */
const WINDOW_MS = 50;

/** A revision leaves room for an input's entry. If the node refuses a larger result, only the collecting step fails. */
const MAX_REVISED_STATE = MAX_STATE / 2;

export class Revisions {
  /** @type {Map<string, { reply: Fields, text: JournalText, deadline: number, cancelExpiry: () => void }>} Keyed by run. */
  #offers = new Map();
  #keyOf;

  /** @param {(request: Fields) => string} keyOf Names a request's run. */
  constructor(keyOf) {
    this.#keyOf = keyOf;
  }

  /**
   * Keeps a step's reply for a moment, if the node would accept a revision of it.
   * @param {import("./step.js").Step} step
   * @param {Fields} fields
   */
  offer({ request, journal, mayExecute }, fields) {
    if (!fields.defer || !mayExecute || request.attempt > 1) return;

    const key = this.#keyOf(request);
    this.#offers.set(key, {
      reply: { id: request.id, ...fields },
      text: journal.text,
      deadline: performance.now() + WINDOW_MS, // a function that blocks delays the timer
      cancelExpiry: later(WINDOW_MS, () => this.#offers.delete(key)),
    });
  }

  /**
   * Prints the reply to a request if it was offered, so that a revision can reuse the bytes of its journal.
   * @param {Fields} request
   */
  print(request) {
    const offer = this.#offers.get(this.#keyOf(request));
    return offer?.text.printReply(offer.reply);
  }

  /**
   * Ends a run's offer. It returns the revision with a function's entry, unless it is too late for that.
   * @param {string} key
   * @param {Fields} [entry]
   */
  close(key, entry) {
    const offer = this.#offers.get(key);
    if (!offer) return undefined;

    this.#offers.delete(key);
    offer.cancelExpiry();
    if (!entry || performance.now() > offer.deadline) return undefined;

    const { reply, text } = offer;
    try {
      const parts = text.printReply({ ...reply, state: withNext(reply.state, entry) });
      return text.size <= MAX_REVISED_STATE ? parts : undefined;
    } catch {
      return undefined; // the collecting step reports a result that cannot be printed
    }
  }
}
