export const TYPES: string[];
export class Inputs {
    /** @param {Step} step */
    constructor(step: Step);
    /** @param {Fields} input */
    take(input: Fields): void;
    #private;
}
import type { Fields } from "../base/json.js";
import type { Step } from "./step.js";
