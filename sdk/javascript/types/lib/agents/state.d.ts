/**
 * Warns if a handler seems to return its new state. The value cannot become the state, because it also answers an ask,
 * and an arrow function returns whatever it assigns.
 * @param {string} handler
 * @param {json.Fields} state
 * @param {any} answer
 * @param {boolean} asked
 */
export function checkReturned(handler: string, state: json.Fields, answer: any, asked: boolean): void;
/** @import { Note } from "../values/notes.js" */
/** @import { ValueRules } from "./rules.js" */
/**
 * A state during its step.
 * @typedef {object} Loaded
 * @property {json.Fields} state
 * @property {unknown} stored
 * @property {ValueRules} rules
 * @property {Note[]} [originals] The validator converts the stored state, and needs these inputs.
 * @property {boolean} [hasUnknown] Some of its objects have stored fields that the validator does not know.
 * @property {boolean} [verbatim] It has been saved as it is, so it is known to load.
 */
/** Loads and saves the states of one agent. */
export class State {
    /**
     * @param {string} agent
     * @param {unknown} declared A validator, or the defaults.
     * @param {(old: any) => unknown} [migrate]
     */
    constructor(agent: string, declared: unknown, migrate?: (old: any) => unknown);
    /**
     * @param {unknown} saved The handler may change its parts in place.
     * @param {ValueRules} rules
     * @param {boolean} [checking] Refuses a converted value that no handler could change.
     * @returns {Loaded}
     */
    load(saved: unknown, rules: ValueRules, checking?: boolean): Loaded;
    /**
     * @param {unknown} stored
     * @param {ValueRules} rules
     */
    loadUnattended(stored: unknown, rules: ValueRules): Loaded;
    /**
     * Encodes a state. A mistake is reported in the step that makes it, while the stored state is still valid.
     * @param {Loaded} loaded
     */
    save(loaded: Loaded): any;
    /**
     * Encodes a state, and loads it as the next step will. A state that failed then would block the run for good.
     * @param {Loaded} loaded
     * @param {string} handler Names the handler that has left the state.
     */
    saveUnattended(loaded: Loaded, handler: string): any;
    #private;
}
/**
 * A state during its step.
 */
export type Loaded = {
    state: json.Fields;
    stored: unknown;
    rules: ValueRules;
    /**
     * The validator converts the stored state, and needs these inputs.
     */
    originals?: Note[] | undefined;
    /**
     * Some of its objects have stored fields that the validator does not know.
     */
    hasUnknown?: boolean | undefined;
    /**
     * It has been saved as it is, so it is known to load.
     */
    verbatim?: boolean | undefined;
};
import * as json from "../base/json.js";
import type { ValueRules } from "./rules.js";
import type { Note } from "../values/notes.js";
