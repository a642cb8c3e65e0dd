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
    /** @param {unknown} stored */
    loadUnattended(stored: unknown): json.Fields;
    /**
     * Encodes a state. A mistake is reported in the step that makes it, while the stored state is still valid.
     * @param {json.Fields} state
     */
    save(state: json.Fields): any;
    /**
     * Encodes a state, and loads it as the next step will. A state that failed then would block the run for good.
     * @param {json.Fields} state
     * @param {string} handler Names the handler that has left the state.
     */
    saveUnattended(state: json.Fields, handler: string): any;
    #private;
}
import * as json from "./json.js";
