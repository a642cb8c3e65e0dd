/**
 * @param {string} what
 * @param {unknown} value
 * @returns {Value}
 */
export function checkValue(what: string, value: unknown): Value;
/**
 * Compares values as payloads, which do not tell the number 1 from the text 1.
 * @param {unknown} first
 * @param {unknown} second
 */
export function same(first: unknown, second: unknown): boolean;
/**
 * @param {string} template
 * @param {string} device
 */
export function topicOf(template: string, device: string): string;
export class Driver {
    /** @param {DriverOptions} options */
    constructor({ command, report, field, reads, payload }: DriverOptions);
    command: string | ((device: any, value: any) => unknown);
    report: string | null;
    field: string | null;
    reads: Record<string, Meaning> | ReadonlyMap<Value, Meaning> | ((report: any) => Meaning) | null;
    payload: ((value: any, secondsLeft: number) => Answer) | null;
    /**
     * @param {string[]} names
     * @param {Tools} tools
     */
    check(names: string[], tools: Tools): void;
    /**
     * Returns the driver's members of the declaration. The node needs no request for a table.
     * @param {Tools} tools
     * @returns {json.Fields}
     */
    describe(tools: Tools): json.Fields;
    /**
     * Returns a reply whose one message or call is a command. The node chooses the message's topic.
     * @param {{ device: string, value: Value, seconds: number }} wanted
     * @param {Tools} tools
     * @returns {json.Fields}
     */
    encode({ device, value, seconds }: {
        device: string;
        value: Value;
        seconds: number;
    }, tools: Tools): json.Fields;
    /**
     * Returns the meaning of a report according to the function reads, or null to ignore it.
     * @param {unknown} report
     */
    read(report: unknown): Value | null;
    #private;
}
export type Value = string | number | bigint | boolean;
export type Meaning = Value | null | undefined;
export type DriverOptions = {
    /**
     * A topic, in which {} stands for a device's name,
     * or an idempotent tool that takes the name and the value.
     */
    command: string | ((device: any, value: any) => unknown);
    /**
     * The topic on which a device reports its value. It is optional with a tool.
     */
    report?: string | null | undefined;
    /**
     * Names the value's member in JSON payloads.
     */
    field?: string | null | undefined;
    /**
     * Translates reports, as in { CLOSED: "CLOSE" }. null or undefined ignores a report.
     */
    reads?: Record<string, Meaning> | ReadonlyMap<Value, Meaning> | ((report: any) => Meaning) | null | undefined;
    /**
     * Builds a command, so that the device can
     * end a hold by itself.
     */
    payload?: ((value: any, secondsLeft: number) => Answer) | null | undefined;
};
import type { Answer } from "../agents/handler.js";
import type { Tools } from "../agents/tool.js";
import * as json from "../base/json.js";
