// These declarations are not generated, so that make sdk-types does not need the package "ai".
import type { ToolLoopAgent, ToolSet, generateText } from "ai";
import type { App } from "./index.js";

export interface DurableOptions {
  /** The tools whose calls need an approval. */
  approve?: string[];
  /** The tools that the node may retry after an unknown outcome. */
  idempotent?: string[];
  /** The tools and callbacks that are workflow code, and may run in every replay. */
  replayed?: string[];
  /** How long a call waits for its approval, such as "1d". The model is then told that it timed out. */
  approvalTimeout?: string;
  /** The retries of a request while the server is unavailable. The default is maxRetries if that is set, or else 300. */
  modelRetries?: number;
}

/** Declares an agent's tools on the app, and returns an agent for workflows. Call it before app.main. */
export function durable<A extends Pick<ToolLoopAgent, "version">>(app: App, agent: A, options?: DurableOptions): A;

/** Declares the tools on the app, and returns a generateText for workflows. Call it before app.main. */
export function durable(
  app: App,
  generate: typeof generateText,
  options?: DurableOptions & { tools?: ToolSet },
): typeof generateText;
