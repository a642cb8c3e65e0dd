/**
 * Removes the unset fields of version 2, so that a device which needs none of them has the state of version 1.
 * @param {Fields} saved
 */
export function omitUnset(saved: Fields): void;
/** @param {Hold} hold */
export function isOperatorLock(hold: Hold): boolean;
/**
 * Refuses a lock that could keep a pump running.
 * @param {Group} group
 * @param {Value} value
 * @param {unknown} lock
 */
export function checkLock({ name, rest }: Group, value: Value, lock?: unknown): lock is true;
/**
 * @param {Group} group
 * @param {string} device
 */
export function runOf(group: Group, device: string): string;
/** @import { Fields } from "../base/json.js" */
/** @import { Driver, Value } from "./driver.js" */
export const OPERATOR: "an operator";
/**
 * @typedef {object} Group
 * @property {string} name
 * @property {Set<string>} devices
 * @property {Driver} driver
 * @property {Value | null} rest
 * @property {number | null} byHand In seconds, as are retry and travel.
 * @property {number} retry
 * @property {string | null} notify
 * @property {boolean} reportOnChange
 * @property {number} tolerance It is 0 without the option, as is travel.
 * @property {number} travel
 * @property {boolean} cutOff
 */
/**
 * @typedef {object} Hold
 * @property {string} holder
 * @property {Value} value
 * @property {string} until
 * @property {number} seconds
 * @property {boolean} accounted It has taken effect, or has been reported as missed.
 * @property {boolean} [lock]
 */
/**
 * The time after a command in which other values than the wanted one are not judged yet.
 * @typedef {object} Travel
 * @property {boolean} underway The last report in this time has had another value.
 * @property {boolean} uncommanded The last report was an uncommanded change.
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
    /** reported is not from a live message of that branch. */
    retained: boolean;
    /** @type {string | null} When the wanted value was confirmed. */
    confirmed_at: string | null;
    /** Only silence has confirmed the last command, so that is still repeated. */
    presumed: boolean;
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
    /** @type {Travel | null} */
    travel: Travel | null;
}
export type Group = {
    name: string;
    devices: Set<string>;
    driver: Driver;
    rest: Value | null;
    /**
     * In seconds, as are retry and travel.
     */
    byHand: number | null;
    retry: number;
    notify: string | null;
    reportOnChange: boolean;
    /**
     * It is 0 without the option, as is travel.
     */
    tolerance: number;
    travel: number;
    cutOff: boolean;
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
    lock?: boolean | undefined;
};
/**
 * The time after a command in which other values than the wanted one are not judged yet.
 */
export type Travel = {
    /**
     * The last report in this time has had another value.
     */
    underway: boolean;
    /**
     * The last report was an uncommanded change.
     */
    uncommanded: boolean;
};
import type { Fields } from "../base/json.js";
import type { Value } from "./driver.js";
import type { Driver } from "./driver.js";
