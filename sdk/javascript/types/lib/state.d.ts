/** Loads and saves the states of one agent. */
export class State {
    /**
     * @param {string} agent
     * @param {unknown} declared A validator, or the defaults.
     * @param {(old: any) => unknown} [migrate]
     */
    constructor(agent: string, declared: unknown, migrate?: (old: any) => unknown);
    /**
     * @param {unknown} stored
     * @returns {json.Fields}
     */
    load(stored: unknown): json.Fields;
    /**
     * Encodes a state. A mistake is reported in the step that makes it, while the stored state is still valid.
     * @param {json.Fields} state
     */
    save(state: json.Fields): any;
    #private;
}
import * as json from "./json.js";
