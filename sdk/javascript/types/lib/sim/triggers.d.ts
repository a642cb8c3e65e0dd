/** @import { Fields } from "../base/json.js" */
/** @import { Input } from "./run.js" */
export class Triggers {
    /** @param {import("./node.js").SimNode} node */
    constructor(node: import("./node.js").SimNode);
    /**
     * @param {string} agent
     * @param {Fields} data
     */
    tick(agent: string, data: Fields): void;
    releaseTicks(): void;
    /**
     * @param {import("./broker.js").Delivery} delivery
     * @param {Fields} input What a handler would get.
     * @param {boolean} beforeTimers
     */
    receive({ agent, mode, message: { topic } }: import("./broker.js").Delivery, input: Fields, beforeTimers: boolean): void;
    #private;
}
import type { Fields } from "../base/json.js";
