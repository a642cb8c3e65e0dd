/**
 * Finds a member of the object that begins at start. It returns the offset after the label, and the earlier members.
 * Those are a valid object only if the label is not nested, so no data can be mistaken for it.
 * @param {Buffer} line
 * @param {number} start
 * @param {string} label From the comma before the member's name.
 * @returns {{ offset: number, earlier: json.Fields } | undefined}
 */
export function findMember(line: Buffer, start: number, label: string): {
    offset: number;
    earlier: json.Fields;
} | undefined;
export class JournalText {
    /** The length of the text in bytes. */
    get size(): number;
    /**
     * Returns the bytes of json.stringify(state). A list's item must not change once it is printed, except with rewrite.
     * @param {json.Fields} state
     */
    print(state: json.Fields): Buffer<ArrayBufferLike>[];
    /**
     * Is like print for a whole reply, which has members both before and after its state.
     * @param {json.Fields} reply
     */
    printReply(reply: json.Fields): Buffer<ArrayBufferLike>[];
    /** @param {json.Fields} entry One that has changed. */
    rewrite(entry: json.Fields): void;
    /**
     * Parses a request whose journal starts with the printed entries, which the result shares. Otherwise it returns
     * undefined.
     * @param {Buffer} line
     * @param {number} start Where the request's state begins.
     * @returns {json.Fields | undefined}
     */
    parseRequest(line: Buffer, start: number): json.Fields | undefined;
    #private;
}
import * as json from "../base/json.js";
