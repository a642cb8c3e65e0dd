/**
 * @param {string} name
 * @param {Iterable<string>} names
 * @param {DeviceOptions} options
 * @returns {Group}
 */
export function readGroup(name: string, names: Iterable<string>, options: DeviceOptions): Group;
/** Devices that are at rest unless they are held. app.devices declares them. */
export class Devices {
    /** @param {Group} group */
    constructor(group: Group);
    /**
     * Keeps a device at a value for a duration or until a time. It replaces this run's hold on the device.
     *
     * The newest hold of all runs decides. A workflow that fails or is cancelled releases its holds.
     *
     * With lock, it outranks the other runs' holds that have none. If the device has rest, a lock must be at rest.
     * @param {Context | Workflow} ctx
     * @param {string} device
     * @param {Value} value
     * @param {time.Duration | Date} duration
     * @param {{ lock?: boolean }} [options]
     */
    hold(ctx: Context | Workflow, device: string, value: Value, duration: time.Duration | Date, options?: {
        lock?: boolean;
    }): void;
    /**
     * Ends this run's hold on a device, if it has one.
     * @param {Context | Workflow} ctx
     * @param {string} device
     */
    release(ctx: Context | Workflow, device: string): void;
    /**
     * Waits until a device has the value of this run's hold, which it may already have.
     *
     * If the hold ends first, it throws a Failure whose code is the reason, as ended returns it.
     * @param {Workflow} ctx
     * @param {string} device
     * @param {{ timeout?: time.Duration | Date }} [options]
     * @returns {Promise<void>}
     */
    confirmed(ctx: Workflow, device: string, options?: {
        timeout?: time.Duration | Date;
    }): Promise<void>;
    /**
     * Waits until this run's hold on a device has ended, which it may already have, and returns the reason.
     *
     * That is expired, released, cancelled, cut_off or restored. If the hold has not taken effect, it can also be late,
     * locked, unconfirmed, overridden, by_hand or unknown_value. A renewal with the same value is no end.
     * @param {Workflow} ctx
     * @param {string} device
     * @param {{ timeout?: time.Duration | Date }} [options]
     * @returns {Promise<string>}
     */
    ended(ctx: Workflow, device: string, options?: {
        timeout?: time.Duration | Date;
    }): Promise<string>;
    #private;
}
export type GroupOptions = {
    /**
     * The value outside a hold. Without it, a device returns to what it reported before.
     */
    rest?: Value | null | undefined;
    /**
     * Lets an uncommanded change stand for that long. It is for lamps, and never
     * for valves or pumps.
     */
    byHand?: string | null | undefined;
    /**
     * The delay before the first repeat, 5s by default.
     */
    retry?: string | undefined;
    /**
     * Names an agent that handles device.unconfirmed, for example.
     */
    notify?: string | null | undefined;
    /**
     * The device does not answer a command that changes nothing.
     */
    reportOnChange?: boolean | undefined;
    /**
     * How far a reported number may be from a held one.
     */
    tolerance?: number | null | undefined;
    /**
     * How long the device may report other values after a command.
     */
    travel?: string | null | undefined;
    /**
     * With false, a held device that returns to rest by itself gets the held value again.
     */
    cutOff?: boolean | undefined;
};
export type DeviceOptions = DriverOptions & GroupOptions;
export type Group = {
    name: string;
    devices: Set<string>;
    driver: Driver;
    rest: Value | null;
    /**
     * It is 0 without the option, as are travelMs and tolerance.
     */
    byHandMs: number;
    retryMs: number;
    travelMs: number;
    tolerance: number;
    notify: string | null;
    reportOnChange: boolean;
    cutOff: boolean;
};
/**
 * The data of the events of app.devices, and of the inputs for the agent that notify names.
 */
export type DeviceNotice = {
    /**
     * The name that was given to app.devices.
     */
    devices: string;
    device: string;
    value: Value | null;
    /**
     * A sentence for a person, such as: valve 2 has not confirmed CLOSE
     */
    text: string;
    /**
     * Why a hold has not taken effect, such as late or unconfirmed. It is empty in the other
     * notices.
     */
    reason: string;
};
import type { Context } from "../agents/handler.js";
import type { Workflow } from "../workflow/context.js";
import type { Value } from "./driver.js";
import * as time from "../base/time.js";
import type { DriverOptions } from "./driver.js";
import { Driver } from "./driver.js";
