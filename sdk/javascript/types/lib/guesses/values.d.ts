export class GuessingRules extends ValueRules {
    #private;
}
import { ValueRules } from "../agents/rules.js";
