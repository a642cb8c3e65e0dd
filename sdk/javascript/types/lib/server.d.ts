/** @import { Program } from "./program.js" */
/** @param {Program} program */
export function serve(program: Program): void;
import type { Program } from "./program.js";
