/**
 * @param {json.Fields} message
 * @returns {Uint8Array}
 */
export function payloadOf({ base64, text, data }: json.Fields): Uint8Array;
/** @param {import("../agents/subscription.js").Subscription} rule */
export function checkRule({ filter, run }: import("../agents/subscription.js").Subscription): void;
/** @param {string} topic */
export function checkTopic(topic: string, path?: string): void;
/**
 * Checks an input or a command, and returns the size of its data.
 * @param {json.Fields} input
 */
export function checkInput({ agent, run, type, data }: json.Fields, limit?: number, advice?: string, path?: string): number;
/**
 * @param {json.Fields} reply
 * @param {number} maxRecord
 */
export function checkReply(reply: json.Fields, maxRecord: number): void;
/**
 * @param {json.Fields} command
 * @param {boolean} remote
 * @param {number} maxRecord
 */
export function typesFit({ types, data }: json.Fields, remote: boolean, maxRecord: number): boolean;
/**
 * @param {string} message
 * @returns {never}
 */
export function refuse(message: string): never;
export const MAX_RECORD: number;
export const MAX_RESULT: number;
export const MAX_CONTINUE: 10000;
export const RESULT_ADVICE: "(--tool-max-result); keep large data in a file, and pass a reference to it";
export const PLACEHOLDER: RegExp;
import * as json from "../base/json.js";
