export class SimNode {
    /**
     * @param {import("./sim.js").Sim} sim Gets the calls, events, messages and dead letters.
     * @param {Program} program
     * @param {Map<string, import("../agents/tool.js").AnyFunction>} fakes
     * @param {{ now: number, maxRecord: number, maxResult: number, waitMs: number }} options
     */
    constructor(sim: import("./sim.js").Sim, program: Program, fakes: Map<string, import("../agents/tool.js").AnyFunction>, { now, maxRecord, maxResult, waitMs }: {
        now: number;
        maxRecord: number;
        maxResult: number;
        waitMs: number;
    });
    /** @type {Map<string, Run>} Keyed by RUN@NODE. */
    runs: Map<string, Run>;
    /** @type {string[]} Why runs have paused. */
    failures: string[];
    /** @type {number | undefined} When the node stopped. */
    stopped: number | undefined;
    /** Some overdue timers still wait. */
    starting: boolean;
    ids: number;
    /** @type {DeviceRules} Those of the deployed program. */
    devices: DeviceRules;
    /** @type {Map<string, import("./played.js").Player>} Keyed by the label of its run. */
    played: Map<string, import("./played.js").Player>;
    /** @type {Calls} */
    calls: Calls;
    sim: import("./sim.js").Sim;
    fakes: Map<string, import("../agents/tool.js").AnyFunction>;
    now: number;
    maxRecord: number;
    maxResult: number;
    program: Program;
    /** @type {Resident} */
    resident: Resident;
    /** @param {Program} program */
    deploy(program: Program): void;
    /**
     * Describes the unfinished runs that the deployed code can continue, but another program cannot.
     * @param {Program} program
     */
    stranded(program: Program): Promise<string[]>;
    /** @param {Run} run */
    resume(run: Run): void;
    /**
     * The input goes first, as a cancellation does.
     * @param {Run} run
     */
    skipUndo(run: Run): void;
    /**
     * @param {Run} run
     * @param {string} reason
     */
    cancel(run: Run, reason: string): void;
    /**
     * @param {Run} run
     * @param {string} reason
     */
    forceCancel(run: Run, reason: string): void;
    get hasWork(): boolean;
    /**
     * Connects to the broker.
     * @param {number} [downtime] Given if the node has just started.
     */
    catchUp(downtime?: number): void;
    /** @param {string} agent */
    checkAgent(agent: string): void;
    /** The earliest timer that has not been cancelled. */
    get nextTimer(): {
        at: number;
        action: () => void;
        waited: number;
        input?: Input;
    } | undefined;
    /**
     * Fires the next timer that is due by a time, and reports whether there was one.
     * @param {number} end
     */
    fireTimer(end: number): boolean;
    /**
     * @param {string} topic
     * @param {Uint8Array} payload
     */
    publish(topic: string, payload: Uint8Array, retain?: boolean, qos?: number): void;
    /**
     * @param {string} run
     * @param {json.Fields} event
     */
    isDuplicate(run: string, { id, type, data }: json.Fields): boolean;
    /** @param {Input} input */
    arrive(input: Input, beforeTimers?: boolean): void;
    /** @param {Run} run */
    wake(run: Run): void;
    /** Works until nothing more is due, and no function is worth waiting for. */
    settle(): Promise<void>;
    /**
     * @param {number} at
     * @param {() => void} action
     * @param {Input} [input] The input that the action delivers.
     */
    at(at: number, action: () => void, input?: Input): void;
    /** @param {string} duration */
    after(duration: string): number;
    /** @param {Run} run */
    isWorkflow(run: Run): boolean;
    /** @param {Run} run */
    isDeclaredDevice(run: Run): boolean;
    /** @param {Run} run */
    isUnattended(run: Run): boolean;
    /** @param {string} text */
    warn(text: string): void;
    /**
     * @param {Run} sender
     * @param {json.Fields} command
     * @param {json.Fields} cause
     */
    sendCommand(sender: Run, command: json.Fields, cause: json.Fields): void;
    #private;
}
import { Run } from "./run.js";
import { DeviceRules } from "./devicerules.js";
import { Calls } from "./calls.js";
import { Program } from "../host/program.js";
import { Resident } from "./resident.js";
import type { Input } from "./run.js";
import * as json from "../base/json.js";
