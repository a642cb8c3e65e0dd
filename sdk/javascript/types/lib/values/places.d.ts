/** @typedef {(string | number)[]} Keys */
/**
 * A place at which a validator's output differs from its input.
 * @typedef {object} Change
 * @property {Keys} at
 * @property {any} from
 * @property {any} to
 * @property {any} [holder] The object or list of the output that has the place.
 * @property {json.Fields} [siblings] The fields that a new field's object has lost, from which that field may be made.
 */
/**
 * Returns the type of a primitive, or the name of an object's class.
 * @param {any} value
 * @returns {string}
 */
export function kindOf(value: any): string;
/**
 * Returns the list or the object whose members JSON stores, or undefined for a value that it stores as a whole.
 * @param {any} value
 * @returns {any}
 */
export function partsOf(value: any): any;
/**
 * Visits a value and its parts, except those of a value for which visit returns true. visit must copy keys to keep them.
 * @param {unknown} value
 * @param {(value: any, keys: Keys, holder: any) => unknown} visit
 * @param {Keys} keys
 * @param {unknown} [holder]
 */
export function walk(value: unknown, visit: (value: any, keys: Keys, holder: any) => unknown, keys?: Keys, holder?: unknown): void;
/**
 * @param {any} value
 * @param {Keys} keys
 */
export function get(value: any, keys: Keys): any;
/**
 * Sets a place if its holder exists, and returns the root. undefined removes a field.
 * @param {any} root
 * @param {Keys} keys
 * @param {unknown} value
 * @returns {any}
 */
export function put(root: any, [key, ...rest]: Keys, value: unknown): any;
/**
 * Reports whether two values have the same JSON.
 * @param {unknown} a
 * @param {unknown} b
 */
export function same(a: unknown, b: unknown): boolean;
/**
 * Returns what a validator has changed, and the objects from which it has dropped fields.
 * @param {unknown} input
 * @param {unknown} output
 */
export function compare(input: unknown, output: unknown): {
    changes: Change[];
    drops: {
        at: Keys;
        fields: string[];
        from: json.Fields;
        to: json.Fields;
    }[];
};
/**
 * Is the fast path for a validator that changes nothing. It may miss an equality.
 * @param {any} a
 * @param {any} b
 * @returns {boolean}
 */
export function isPlainCopy(a: any, b: any): boolean;
/**
 * Returns a test of whether a place is one of these, is within one or contains one.
 * @param {Keys[]} places
 * @returns {(keys: Keys) => boolean}
 */
export function touching(places: Keys[]): (keys: Keys) => boolean;
/** @param {Keys} keys */
export function pointerTo(keys: Keys): string;
export type Keys = (string | number)[];
/**
 * A place at which a validator's output differs from its input.
 */
export type Change = {
    at: Keys;
    from: any;
    to: any;
    /**
     * The object or list of the output that has the place.
     */
    holder?: any;
    /**
     * The fields that a new field's object has lost, from which that field may be made.
     */
    siblings?: json.Fields | undefined;
};
import * as json from "../base/json.js";
