export class WorkflowAgent {
    /**
     * @param {string} name
     * @param {import("./validate.js").Validator | undefined} validator
     * @param {(ctx: Workflow, data: any) => unknown} fn
     * @param {import("./tool.js").Tools} tools
     * @param {import("./app.js").WorkflowOptions} [options]
     */
    constructor(name: string, validator: import("./validate.js").Validator | undefined, fn: (ctx: Workflow, data: any) => unknown, tools: import("./tool.js").Tools, options?: import("./app.js").WorkflowOptions);
    kind: string;
    pure: boolean;
    /** @type {Map<string, import("./program.js").AnyAgent> | undefined} The agents of the app. */
    peers: Map<string, import("./program.js").AnyAgent> | undefined;
    declaration: Error;
    /** @type {Set<string>} The lines with side effects that this process has logged. */
    warned: Set<string>;
    name: string;
    validator: import("./validate.js").Validator<any> | undefined;
    fn: (ctx: Workflow, data: any) => unknown;
    cacheable: boolean;
    /** Counts the executions of the function from its first line. */
    starts: number;
    tools: import("./tool.js").Tools;
    unattended: boolean | undefined;
    triggers: {
        schedules: string[];
        topics: string[];
        listen: string[];
        mode: string;
        options: import("./subscription.js").Options;
    };
    check(): void;
    /**
     * Returns what validates the commands of a type. That of a receive is not known in advance.
     * @param {string} [type]
     */
    readerOf(type?: string): {
        validator: import("./validate.js").Validator<any> | undefined;
    } | undefined;
    /**
     * @param {string} kind
     * @returns {import("./subscription.js").Rule[]}
     */
    rules(kind: string): import("./subscription.js").Rule[];
    /** @returns {import("./subscription.js").Subscription[]} */
    subscriptions(): import("./subscription.js").Subscription[];
    /**
     * @param {json.Fields} request
     * @param {() => void} heartbeat
     * @param {import("./cache.js").Slot} [slot]
     */
    step(request: json.Fields, heartbeat: () => void, slot?: import("./cache.js").Slot): Promise<{}>;
}
import type { Workflow } from "./workflow.js";
import * as json from "./json.js";
