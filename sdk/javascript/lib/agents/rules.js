// The rules for the values of an app: validators convert only data from outside it.
//
// A receiver always validates in full. The sender checks that this will change nothing, or adds the note OWN, which
// makes the receiver check. Data that was stored by an SDK before 0.7.0 may lack that note, and is read as it was then.

import * as json from "../base/json.js";
import { warn } from "../base/warnings.js";
import { OWN, inputNote, notesIn, typeNotes } from "../values/notes.js";
import { compare, get, touching } from "../values/places.js";
import { Changed, Invalid } from "../values/validators.js";
import { Reading } from "../values/values.js";
import { checkUntouched, readState } from "./statevalues.js";

/** @import { Note } from "../values/notes.js" */
/** @import { Validator } from "../values/validators.js" */
/** @import { Receiver } from "./effects.js" */
/** @import { Loaded } from "./state.js" */
/** @import { StateReading } from "./statevalues.js" */
/** @import { Tool } from "./tool.js" */

/** @typedef {{ data: any, notes: Note[] }} Encoded */

/**
 * @typedef {Map<string, {
 *   kind: string,
 *   readerOf(type?: string): { validator?: Validator } | undefined,
 *   validatesResult?(tool: string): boolean,
 * }>} Peers
 */

/** @type {WeakMap<object, unknown>} For an argument that a framework has validated, what the model wrote. */
export const modelInputs = new WeakMap();

export class ValueRules {
  /** @param {Peers} agents The app's agents. */
  constructor(agents) {
    this.agents = agents;
  }

  /**
   * Returns the types of an input. A sender outside the app can only name the types of its values.
   * @param {json.Fields} input
   * @returns {json.Fields | undefined}
   */
  admit({ type, types, from, source }) {
    const notes = notesIn(types);
    if (!notes || (from ? this.agents.has(from.agent) : source === "timer")) return types;

    if (from && notes.some((note) => note.from)) {
      warn(`${from.agent} sends converted values in ${type}; this app converts them again if it has the transform`);
    }
    return { js: notes.filter((note) => note.type).map(({ at, type }) => ({ at, type })) };
  }

  /**
   * Throws Changed if the validator has changed a value of the app. JSON has only null for a value that was left out.
   * @param {Reading} reading
   */
  check(reading) {
    const own = !reading.verbatim && reading.notes.find((note) => note.own);
    if (!own || get(reading.data, own.at) === null) return reading;

    // Of a call's outcome, only the result is the app's, and a handler may leave all of that out.
    const isUnread = own.at.length > 0 && get(reading.value, own.at) === undefined;
    return isUnread ? reading : reading.checkUnchanged(undefined, touching([own.at]));
  }

  /**
   * Returns all notes of a value that is about to be stored.
   * @param {any} value
   * @param {string} [parameter] The one that gets it.
   * @param {Note[]} types
   */
  notes(value, parameter, types = typeNotes(value)) {
    if (!parameter || !modelInputs.has(value)) return types;

    // If the tool shares a transform with the framework's schema, it takes effect once.
    const { changes } = compare(modelInputs.get(value), value);
    return [...types, ...changes.map(({ at, from, siblings }) => inputNote(at, from, siblings))];
  }

  /**
   * Returns the notes that travel with a command, or undefined if it needs no types.
   * @param {Encoded} sent
   * @param {Receiver} receiver
   * @param {boolean} live A replay has no use for errors.
   */
  commandNotes({ data, notes }, { agent, type }, live) {
    const peer = this.agents.get(agent.split("@")[0]);
    const reader = peer?.readerOf(type);
    if (!peer || data === null || (reader && !reader.validator)) return notes.length > 0 ? notes : undefined;

    try {
      if (live && reader) new Reading(reader.validator, { data, notes, lenient: true }, "data").checkUnchanged();
    } catch (error) {
      // The receiver reports any other error.
      if (error instanceof Changed) throw new TypeError(`invalid data for ${type} of ${agent}: ${error.message}`);
    }
    return [...notes, OWN];
  }

  /**
   * Returns the notes that travel with an argument.
   * @param {Reading} reading
   * @param {Tool} tool
   * @param {boolean} live
   * @param {any} value
   */
  argumentNotes(reading, tool, live, value) {
    if (live && !modelInputs.has(value)) reading.checkUnchanged();
    if (live) reading.checkCollections().audit(tool.name);
    return reading.used;
  }

  /**
   * Returns the notes that travel with a result. The tool has acted, so only its caller may report a problem.
   * @param {Encoded} sent
   * @param {Tool} tool
   * @param {string} caller
   */
  resultNotes(sent, tool, caller) {
    const reading = this.agents.get(caller)?.validatesResult?.(tool.name) ? undefined : tool.readResult(sent);
    if (reading === undefined) return [...sent.notes, OWN];

    const { changes, dropped } = reading.audit(tool.name).differences();
    return changes.length + dropped.length > 0 ? [...sent.notes, OWN] : reading.used;
  }

  /**
   * @param {Validator} validator
   * @param {unknown} data
   * @param {Note[]} notes
   * @param {Loaded} [loaded] Given if the data is what a handler has made of this state.
   * @returns {StateReading}
   */
  readState(validator, data, notes, loaded) {
    const mayBeConverted = !loaded || loaded.originals;
    try {
      const reading = new Reading(validator, { data, notes: notes.filter((note) => note.type) }, "state");
      if (!loaded) reading.value = json.copy(reading.value); // a validator may share a default between runs
      if (!mayBeConverted || reading.differences().changes.length === 0) return { reading, kept: [] };
    } catch (error) {
      if (!mayBeConverted || !(error instanceof Invalid || loaded || notes.some((note) => note.from))) throw error;
    }

    const originals = loaded?.originals ?? [];
    const substitutes = originals.filter(({ at, substitute }) => substitute && get(data, at) !== undefined);
    checkUntouched(substitutes, data, loaded?.stored);
    return { ...readState(validator, data, [...notes, ...originals]), converts: true };
  }

  /**
   * Returns the notes that are stored with a state.
   * @param {StateReading} read
   * @param {Loaded} loaded
   * @param {Encoded} left
   * @param {string} agent
   */
  stateNotes({ reading, kept }, { state, stored, hasUnknown }, { data }, agent) {
    checkUntouched(kept, data, stored);
    reading.checkUnchanged(hasUnknown && reading.validator ? json.encode(state, "typed") : data);
    return reading.checkCollections().audit(agent).used;
  }
}
