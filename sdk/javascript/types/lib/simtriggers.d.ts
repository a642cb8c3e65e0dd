/** @import { Fields } from "./json.js" */
/** @import { Input } from "./simrun.js" */
export class Triggers {
    /** @param {import("./simnode.js").SimNode} node */
    constructor(node: import("./simnode.js").SimNode);
    /**
     * @param {string} agent
     * @param {Fields} data
     */
    tick(agent: string, data: Fields): void;
    releaseTicks(): void;
    /**
     * @param {import("./simbroker.js").Delivery} delivery
     * @param {Fields} input What a handler would get.
     * @param {boolean} beforeTimers
     */
    receive({ agent, mode, message: { topic } }: import("./simbroker.js").Delivery, input: Fields, beforeTimers: boolean): void;
    #private;
}
import type { Fields } from "./json.js";
