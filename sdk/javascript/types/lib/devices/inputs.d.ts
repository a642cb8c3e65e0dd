/** @import { Fields } from "../base/json.js" */
/** @import { Value } from "./driver.js" */
/** @import { Hold } from "./state.js" */
/** @import { Step } from "./step.js" */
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
