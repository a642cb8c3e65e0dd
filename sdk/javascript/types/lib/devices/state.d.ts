/**
 * @param {Group} group
 * @param {string} device
 */
export function runOf(group: Group, device: string): string;
/** @import { Driver, Value } from "./driver.js" */
/**
 * @typedef {object} Group
 * @property {string} name
 * @property {Set<string>} devices
 * @property {Driver} driver
 * @property {Value | null} rest
 * @property {number | null} byHand In seconds, as is retry.
 * @property {number} retry
 * @property {string | null} notify
 */
/**
 * @typedef {object} Hold
 * @property {string} holder
 * @property {Value} value
 * @property {string} until
 * @property {number} seconds
 * @property {boolean} accounted It has taken effect, or has been reported as missed.
 */
/** Times are ISO text. A value may be 0 or false, so only null means that there is none. */
export class DeviceState {
    /** @type {Value | null} Null while it gets no commands. */
    wanted: Value | null;
    /** @type {Hold[]} The newest is last. */
    holds: Hold[];
    /** @type {Hold | null} */
    by_hand: Hold | null;
    /** Until all holds have ended. */
    cut_off: boolean;
    /** @type {Value | null} Takes the place of rest, from the first hold until the return is confirmed. */
    previous: Value | null;
    /** @type {Value | null} */
    reported: Value | null;
    /** @type {string | null} The branch, which a restore changes. */
    reported_on: string | null;
    /** @type {string | null} Of the wanted value. */
    confirmed_at: string | null;
    /** The app has been told. */
    unconfirmed: boolean;
    awaiting: boolean;
    /** @type {string | null} */
    sent_at: string | null;
    /** @type {string | null} The deadline in the last command. */
    sent_until: string | null;
    /** @type {string | null} When the previous value was last sent, if it had no confirmation. */
    replaced_at: string | null;
    /** @type {Value[]} The commanded changes that it may yet report, in order. */
    in_flight: Value[];
    repeats: number;
    /** The repeats that contradicting reports have caused. */
    corrections: number;
    /** @type {string | null} */
    call: string | null;
}
export type Group = {
    name: string;
    devices: Set<string>;
    driver: Driver;
    rest: Value | null;
    /**
     * In seconds, as is retry.
     */
    byHand: number | null;
    retry: number;
    notify: string | null;
};
export type Hold = {
    holder: string;
    value: Value;
    until: string;
    seconds: number;
    /**
     * It has taken effect, or has been reported as missed.
     */
    accounted: boolean;
};
import type { Value } from "./driver.js";
import type { Driver } from "./driver.js";
