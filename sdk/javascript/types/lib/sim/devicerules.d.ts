/** The devices of one program. */
export class DeviceRules {
    /**
     * Throws if the program has devices, and the binary is missing or refuses them.
     * @param {Program} program
     */
    constructor(program: Program);
    /** @param {string} agent */
    has(agent: string): boolean;
    /**
     * @param {json.Fields} request
     * @returns {json.Fields}
     */
    step(request: json.Fields): json.Fields;
    #private;
}
/**
 * Its keys name the declarations that it has.
 */
export type Server = {
    binary: Binary;
    keys: Map<string, string>;
};
import * as json from "../base/json.js";
import type { Program } from "../host/program.js";
import { Binary } from "./binary.js";
