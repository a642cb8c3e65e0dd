/**
 * Returns what an error has besides its text. It leaves out the members that have their defaults.
 * @param {Error} error
 * @returns {json.Fields}
 */
export function describe(error: Error): json.Fields;
/**
 * Returns the data of a failed answer.
 * @param {Error} error
 * @returns {{ error: string, failure?: json.Fields }}
 */
export function answer(error: Error): {
    error: string;
    failure?: json.Fields;
};
/**
 * Makes the error that a description stands for. It may come from any program, so its shape is not trusted.
 * @param {string} text
 * @param {unknown} description
 * @param {(name: string, listed: boolean) => boolean} [decide] Has the last word on instanceof for a class's name.
 */
export function restore(text: string, description: unknown, decide?: (name: string, listed: boolean) => boolean): Failure | Uncertain;
/** The member of a tool's structured content that describes its Failure. */
export const KEY: "postrider/failure";
import * as json from "../base/json.js";
import { Failure } from "../base/errors.js";
import { Uncertain } from "../base/errors.js";
