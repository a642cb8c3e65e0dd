// The rules for the values of an app that is not strict. They guess whether a value is already converted.

import { isDeepStrictEqual } from "node:util";
import { ValueRules } from "../agents/rules.js";
import { readState } from "../agents/statevalues.js";
import * as json from "../base/json.js";
import { validate } from "../values/validators.js";
import { Reading } from "../values/values.js";
import { at, withValue } from "../workflow/edits/defaults.js";
import { Conversions } from "./conversions.js";
import { warnOfDoubts } from "./doubts.js";
import { prune, revealsNothing, withSpare } from "./originals.js";
import { convertRaw, readBack } from "./states.js";

export class GuessingRules extends ValueRules {
  strict = false;
  #conversions = new Conversions();

  /** @type {ValueRules["admit"]} */
  admit({ types }) {
    return types;
  }

  /** @type {ValueRules["take"]} */
  take(reading, fromOutside) {
    const changes = reading.unshare();
    const { validator, input, data, value } = reading;
    const used = new Set(reading.used);
    const unused = reading.notes.filter((note) => !used.has(note));

    this.#conversions.inherit(unused, data, value);
    if (validator && changes.length > 0) this.#conversions.learn(validator, input, changes);
    if (fromOutside) this.#conversions.fromOutside(input, value);
    return value;
  }

  /** @type {ValueRules["audit"]} */
  audit(reading, owner) {
    warnOfDoubts(reading, owner);
  }

  /**
   * The value of a computed field does not depend on an input field of its name.
   * @type {ValueRules["readsField"]}
   */
  readsField(validator, keys, input, stored) {
    try {
      const { issues, value } = validate(validator, withValue(json.copy(input), keys, { probe: true }), "");
      return Boolean(issues) || !isDeepStrictEqual(json.storable(at(value, keys)), stored);
    } catch {
      return true;
    }
  }

  /** @type {ValueRules["notes"]} */
  notes(value, parameter, types) {
    return this.#conversions.notes(value, parameter, types);
  }

  /**
   * Leaves out the original inputs that may be secret, unless a local receiver may need them.
   * @type {ValueRules["commandNotes"]}
   */
  commandNotes({ data, notes }, { agent, type, local = !agent.includes("@") }) {
    // Even without notes, types tell a later receive that the sender has had converted values.
    if (notes.length === 0) return this.#conversions.any() ? [] : undefined;

    const safe = notes.filter((note) => revealsNothing(note, data));
    if (!local || safe.length === notes.length) return safe;

    const reader = this.agents.get(agent)?.readerOf(type);
    if (reader === undefined) return notes;
    try {
      const { used } = prune(new Reading(reader.validator, { data, notes, lenient: true }, "data"));
      return [...new Set([...safe, ...used])];
    } catch {
      return safe; // the receiver reports the invalid input
    }
  }

  /** @type {ValueRules["argumentNotes"]} */
  argumentNotes(reading, tool, live) {
    prune(reading);
    if (live) warnOfDoubts(reading.checkCollections(), tool.name);
    return withSpare(reading, tool.result ? reading.notes : []); // the function may return its argument
  }

  /** @type {ValueRules["resultNotes"]} */
  resultNotes({ data, notes }, tool) {
    const reading = tool.readResult({ data, notes });
    if (reading === undefined) return notes.filter((note) => revealsNothing(note, data));

    warnOfDoubts(prune(reading), tool.name);
    const certain = notes.filter((note) => !note.guess);
    return withSpare(reading, certain);
  }

  /** @type {ValueRules["readState"]} */
  readState(validator, data, notes, loaded) {
    return loaded ? readBack(validator, data, notes, loaded, this.#conversions) : readState(validator, data, notes);
  }

  /** @type {ValueRules["stateNotes"]} */
  stateNotes({ reading, kept }, loaded, { data, notes }, agent) {
    for (const note of reading.used) delete note.guess; // the state keeps the value either way
    warnOfDoubts(prune(reading).checkCollections(), agent, loaded.state);

    // A later step may pass a converted number to a tool.
    const passing = notes.filter((note) => !note.guess);
    return [...withSpare(reading, passing), ...convertRaw(kept, data, loaded, this.#conversions, agent)];
  }
}
