export class PredictingGathers extends Gathers {
    get predictedFailure(): import("../base/errors.js").Failure | import("../base/errors.js").Uncertain | undefined;
    /**
     * Finds out whether a gather has begun to wait only to throw an error that the workflow will not handle.
     * @param {import("../workflow/step.js").Step} step
     */
    afterInput(step: import("../workflow/step.js").Step): Promise<void>;
    #private;
}
import { Gathers } from "../workflow/gathers.js";
