/** @import { Value } from "../devices/driver.js" */
/** @import { SimNode } from "./node.js" */
/**
 * @typedef {object} PlayOptions
 * @property {Value} [value] The value with which the device begins, by default its rest.
 * @property {(value: any) => unknown} [reports] The inverse of a function for reads.
 */
/**
 * A device that answers its commands. A deploy does not change its topics or its reports.
 * @typedef {{
 *   readonly value: Value,
 *   set(value: Value): Promise<void>,
 *   offline(): Promise<void>,
 *   online(): Promise<void>,
 * }} PlayedDevice
 */
/** The device behind a PlayedDevice, whose methods are actions of the Sim. */
export class Player {
    /**
     * @param {SimNode} node
     * @param {string} devices
     * @param {string} name
     * @param {PlayOptions} options
     */
    constructor(node: SimNode, devices: string, name: string, { value, reports }: PlayOptions);
    value: Value;
    /** @param {Value} value */
    set(value: Value): void;
    /** @param {boolean} online */
    setOnline(online: boolean): void;
    /**
     * Takes a message of the device's run, whose state has the commanded value.
     * @param {string} topic
     * @param {Value} wanted
     */
    receive(topic: string, wanted: Value): void;
    #private;
}
export type PlayOptions = {
    /**
     * The value with which the device begins, by default its rest.
     */
    value?: Value | undefined;
    /**
     * The inverse of a function for reads.
     */
    reports?: ((value: any) => unknown) | undefined;
};
/**
 * A device that answers its commands. A deploy does not change its topics or its reports.
 */
export type PlayedDevice = {
    readonly value: Value;
    set(value: Value): Promise<void>;
    offline(): Promise<void>;
    online(): Promise<void>;
};
import type { Value } from "../devices/driver.js";
import type { SimNode } from "./node.js";
