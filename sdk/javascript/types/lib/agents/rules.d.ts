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
export const modelInputs: WeakMap<object, unknown>;
export class ValueRules {
    /** @param {Peers} agents The app's agents. */
    constructor(agents: Peers);
    agents: Peers;
    /**
     * Returns the types of an input. A sender outside the app can only name the types of its values.
     * @param {json.Fields} input
     * @returns {json.Fields | undefined}
     */
    admit({ type, types, from, source }: json.Fields): json.Fields | undefined;
    /**
     * Throws Changed if the validator has changed a value of the app. JSON has only null for a value that was left out.
     * @param {Reading} reading
     */
    check(reading: Reading): Reading;
    /**
     * Returns all notes of a value that is about to be stored.
     * @param {any} value
     * @param {string} [parameter] The one that gets it.
     * @param {Note[]} types
     */
    notes(value: any, parameter?: string, types?: Note[]): Note[];
    /**
     * Returns the notes that travel with a command, or undefined if it needs no types.
     * @param {Encoded} sent
     * @param {Receiver} receiver
     * @param {boolean} live A replay has no use for errors.
     */
    commandNotes({ data, notes }: Encoded, { agent, type }: Receiver, live: boolean): Note[] | undefined;
    /**
     * Returns the notes that travel with an argument.
     * @param {Reading} reading
     * @param {Tool} tool
     * @param {boolean} live
     * @param {any} value
     */
    argumentNotes(reading: Reading, tool: Tool, live: boolean, value: any): Note[];
    /**
     * Returns the notes that travel with a result. The tool has acted, so only its caller may report a problem.
     * @param {Encoded} sent
     * @param {Tool} tool
     * @param {string} caller
     */
    resultNotes(sent: Encoded, tool: Tool, caller: string): Note[];
    /**
     * @param {Validator} validator
     * @param {unknown} data
     * @param {Note[]} notes
     * @param {Loaded} [loaded] Given if the data is what a handler has made of this state.
     * @returns {StateReading}
     */
    readState(validator: Validator, data: unknown, notes: Note[], loaded?: Loaded): StateReading;
    /**
     * Returns the notes that are stored with a state.
     * @param {StateReading} read
     * @param {Loaded} loaded
     * @param {Encoded} left
     * @param {string} agent
     */
    stateNotes({ reading, kept }: StateReading, { state, stored, hasUnknown }: Loaded, { data }: Encoded, agent: string): Note[];
}
export type Encoded = {
    data: any;
    notes: Note[];
};
export type Peers = Map<string, {
    kind: string;
    readerOf(type?: string): {
        validator?: Validator;
    } | undefined;
    validatesResult?(tool: string): boolean;
}>;
import * as json from "../base/json.js";
import { Reading } from "../values/values.js";
import type { Note } from "../values/notes.js";
import type { Receiver } from "./effects.js";
import type { Tool } from "./tool.js";
import type { Validator } from "../values/validators.js";
import type { Loaded } from "./state.js";
import type { StateReading } from "./statevalues.js";
