// Sends a device its wanted value until it confirms.

import { lastLine, logError } from "../base/errors.js";
import { distance, same, topicOf } from "./driver.js";
import { durationOf } from "./step.js";

/** @import { Value } from "./driver.js" */
/** @import { Holds } from "./holds.js" */
/** @import { Step } from "./step.js" */

const MAX_DELAY = 300; // seconds between repeats, and between reminders, which the node's health forgets after 10 minutes
const MAX_CORRECTION_DELAY = 60;
const MAX_IN_FLIGHT = 32;

// A device counts as unconfirmed after this many times its option retry, plus any travel time.
const PATIENCE = 6;

export class Commands {
  #step;
  #state;
  #holds;
  #retry;
  #due = false;

  /**
   * @param {Step} step
   * @param {Holds} holds
   */
  constructor(step, holds) {
    this.#step = step;
    this.#state = step.state;
    this.#holds = holds;
    this.#retry = step.group.retry;
  }

  /**
   * Ends a step with at most one command.
   * @param {Value | null} wanted
   */
  update(wanted) {
    const state = this.#state;
    if (wanted === null) {
      [state.wanted, state.confirmed_at, state.in_flight] = [null, null, []];
      if (state.travel) this.#step.ctx.cancel("arrive");
      state.travel = null;
      return this.#stop(state.reported);
    }

    if (state.wanted === null || !same(wanted, state.wanted)) {
      [state.wanted, state.confirmed_at] = [wanted, null];
      state.replaced_at = state.awaiting || state.presumed ? state.sent_at : null;
      state.in_flight = [...state.in_flight, wanted].slice(-MAX_IN_FLIGHT);
      this.restart();
    }

    // A renewal starts no travel, or a report might never be judged.
    if (this.#due && this.#step.group.travel) {
      state.travel = { underway: false, uncommanded: false };
      this.#timer("arrive", this.#step.group.travel);
    }

    const hold = this.#holds.lastOfWanted();
    const until = hold && this.#step.group.driver.payload ? hold.until : null;
    if (this.#due || until !== state.sent_until) {
      [state.sent_at, state.sent_until] = [this.#step.now, until];
      this.#send(state.wanted, this.#holds.secondsLeft(hold));
    }

    if (this.#hasNothingToReport()) this.#presume();
  }

  restart() {
    this.#state.repeats = this.#state.corrections = 0;
    this.#due = true;
  }

  /** @param {{ correction: boolean }} cause */
  repeat({ correction }) {
    this.#state.repeats++;
    if (correction) this.#state.corrections++;
    this.#due = true;
  }

  confirm() {
    const state = this.#state;
    if (!state.awaiting && !state.presumed) return;

    [state.confirmed_at, state.repeats] = [this.#step.now, 0];
    this.#holds.tookEffect(state.wanted);
    this.#stop(state.wanted);
  }

  /** Reports whether a report may be the old state, with which zigbee2mqtt first answers a command. */
  justSent() {
    return this.#state.awaiting && this.#step.since(this.#state.sent_at) < this.#retry / 2;
  }

  /**
   * Answers a contradicting report. That backs off too, because a stuck device contradicts every command.
   * @param {{ afterTravel: boolean }} report
   */
  correct({ afterTravel }) {
    const state = this.#state;
    const delay = this.#backoff(state.corrections - 1, afterTravel ? MAX_DELAY : MAX_CORRECTION_DELAY);
    const wait = delay - this.#step.since(state.sent_at);
    if (state.call) return;

    if (wait <= 0 || !(state.awaiting || state.corrections)) {
      this.repeat({ correction: true });
    } else if (delay < MAX_CORRECTION_DELAY || !this.justSent()) {
      this.#await();
      this.#timer("repeat", wait, true);
    }
  }

  /**
   * @param {string} id
   * @param {boolean} ok
   */
  finishCall(id, ok) {
    if (id !== this.#state.call) return; // a later call has replaced it

    this.#state.call = null;
    if (ok) this.confirm();
    else this.#timer("repeat", this.#backoff(this.#state.repeats, MAX_DELAY));
  }

  overdue({ extended = false } = {}) {
    const [step, state] = [this.#step, this.#state];
    const wasDown = step.late > this.#retry;
    const followsARepeat = step.underway && !state.corrections;
    if (!state.unconfirmed && !extended && (wasDown || followsARepeat)) {
      return this.#timer("overdue", this.#patience(), true);
    }

    step.tell("device.unconfirmed", state.wanted, { notify: !state.unconfirmed, detail: this.#explain() });
    state.unconfirmed = step.declared;
    if (step.declared) this.#timer("overdue", MAX_DELAY);
    else this.#stop(null); // its reports no longer arrive
  }

  /** Names the last report if it contradicts the command, and the option with which it would confirm that. */
  #explain() {
    const [step, { reported, wanted, corrections }] = [this.#step, this.#state];
    const hasAnswered = corrections > 0 || step.group.reportOnChange;
    if (!hasAnswered || reported === null || step.agrees(reported, wanted)) return "";

    const text = `; its last report was ${reported}`;
    if (same(reported, step.rest)) return text;
    const areNumbers = distance(reported, wanted) < Infinity && !same(wanted, step.rest);
    return `${text} (if that means ${wanted}, declare it with ${areNumbers ? "tolerance or reads" : "reads"})`;
  }

  /** Reports whether the command changes nothing on a device that reports only changes. A tool answers anyway. */
  #hasNothingToReport() {
    const [step, state] = [this.#step, this.#state];
    const mayBeSilent = step.group.reportOnChange && step.declared && typeof step.group.driver.command === "string";
    return mayBeSilent && state.awaiting && step.agrees(state.reported, state.wanted);
  }

  /** Takes silence as a confirmation. The repeats continue, because the last report may be stale. */
  #presume() {
    const { state, now, branch } = this.#step;
    state.confirmed_at ??= now;
    this.#stop(state.wanted, { presumed: true });

    // The commands after a restore have changed nothing.
    if (state.repeats && state.reported_on !== branch) [state.reported_on, state.retained] = [branch, true];
  }

  /**
   * @param {Value} value
   * @param {number} left
   */
  #send(value, left) {
    const { state, ctx, device, group, reply } = this.#step;
    const { command } = group.driver;
    const delay = this.#backoff(state.repeats, MAX_DELAY);
    const atRest = left === Infinity;
    this.#await();
    this.#cancelCall();

    try {
      const payload = group.driver.encode(value, atRest ? 0 : Math.ceil(left));
      if (typeof command === "string") {
        // A queued message cannot be withdrawn, so that of a hold must not outlast a release for long.
        const life = atRest ? delay : Math.min(this.#retry, left);
        ctx.publish(topicOf(command, device), payload, { expiresIn: durationOf(life) });
      } else {
        ctx.with({ timeout: durationOf(Math.min(MAX_DELAY, left)) }).call(command, device, payload);
        state.call = reply.fields.calls.at(-1).id = `command-${this.#step.number}`;
      }
    } catch (error) {
      // A failed step would lose its timer, and with it the return to rest.
      logError(`cannot command ${ctx.originalName}: `, error, lastLine);
    }

    this.#timer("repeat", state.call ? MAX_DELAY : delay);
  }

  #await() {
    if (this.#state.awaiting) return;
    [this.#state.awaiting, this.#state.presumed] = [true, false];
    this.#timer("overdue", this.#patience());
  }

  #patience() {
    return PATIENCE * this.#retry + (this.#state.travel ? this.#step.group.travel : 0);
  }

  /** @param {Value | null} value */
  #stop(value, { presumed = false } = {}) {
    const { state, ctx } = this.#step;
    if (state.awaiting || state.presumed) {
      if (!presumed) ctx.cancel("repeat");
      ctx.cancel("overdue");
    }
    if (state.wanted === null) this.#cancelCall();

    [state.awaiting, state.presumed] = [false, presumed];
    if (state.unconfirmed) this.#step.tell("device.confirmed", value);
    state.unconfirmed = false;
  }

  #cancelCall() {
    if (this.#state.call) this.#step.reply.add("cancel_calls", this.#state.call);
    this.#state.call = null;
  }

  /**
   * @param {string} name
   * @param {number} seconds
   * @param {true} [data]
   */
  #timer(name, seconds, data) {
    this.#step.ctx.timer(name, durationOf(seconds), data);
  }

  /**
   * @param {number} count
   * @param {number} limit
   */
  #backoff(count, limit) {
    return Math.min(this.#retry * 2 ** Math.min(count, 20), Math.max(limit, this.#retry));
  }
}
