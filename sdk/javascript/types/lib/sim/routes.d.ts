export class SimRoutes {
    /** @param {Sim} sim */
    constructor(sim: Sim);
    now(): number;
    /** @param {Request} request */
    exchange(request: Request): Promise<Response>;
    #private;
}
import type { Request } from "../client/http.js";
import type { Response } from "../client/http.js";
import type { Sim } from "./sim.js";
