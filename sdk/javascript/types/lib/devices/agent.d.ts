/**
 * @param {string} group
 * @param {string} device
 */
export function runOf(group: string, device: string): string;
export class DeviceAgent {
    /**
     * @param {Group} group
     * @param {Tools} tools
     */
    constructor(group: Group, tools: Tools);
    kind: string;
    pure: boolean;
    unattended: boolean;
    name: string;
    /**
     * Returns the member devices of the agent's declaration. It also tries the command for rest. An agent process does not, or a
     * faulty function would stop the whole app.
     * @returns {Fields}
     */
    describe(): Fields;
    /** @returns {Subscription[]} */
    subscriptions(): Subscription[];
    /**
     * Names each run for the connect input, because a restored backup or a new card may lack it.
     * @param {string} kind
     * @returns {Rule[]}
     */
    rules(kind: string): Rule[];
    /** @param {string} run Its original name. */
    declares(run: string): boolean;
    /** @returns {Fields[]} */
    inputs(): Fields[];
    results(): string[];
    /** The rules have no validator, so a command needs no notes for them. */
    readerOf(): {};
    /** Checks what the program may define after the devices. */
    check(): void;
    /**
     * @param {Fields} request
     * @returns {Fields}
     */
    step({ input }: Fields): Fields;
    #private;
}
import type { Fields } from "../base/json.js";
import type { Subscription } from "../agents/subscription.js";
import type { Rule } from "../agents/subscription.js";
import type { Group } from "./devices.js";
import type { Tools } from "../agents/tool.js";
