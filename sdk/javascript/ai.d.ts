// These declarations are not generated, so that make sdk-types does not need the package "ai".
import type { ModelMessage, ToolApprovalConfiguration, ToolLoopAgent, ToolSet } from "ai";
import type { generateText, streamText, wrapLanguageModel } from "ai";
import type { App, Failure, Files } from "./index.js";

type ModelStream = Awaited<ReturnType<ReturnType<typeof wrapLanguageModel>["doStream"]>>["stream"];

/** A part of a streamed reply, as it arrives from the provider. */
export interface StreamChunk {
  tenant: string;
  /** The run's name. */
  run: string;
  /** The same on each attempt of a model request, and different for each request of a run. */
  request: string;
  /** Counts the chunks of one attempt. 0 says that the request starts, or has started again. */
  index: number;
  /** The new text of the answer. It is empty for other events, including reasoning. */
  text: string;
  /** The library's own part. Changing it does not change the recorded reply. */
  event: ModelStream extends ReadableStream<infer Part> ? Part : never;
}

export interface DurableOptions {
  /** The tools whose calls need an approval. */
  approve?: string[];
  /** The tools that the node may retry after an unknown outcome. */
  idempotent?: string[];
  /** The tools that change nothing. They are idempotent, and the model is told of their exceptions. */
  readOnly?: string[];
  /** The tools and callbacks that are workflow code, and may run in every replay. */
  replayed?: string[];
  /**
   * How long a call waits for an operator's approval, such as "1d". The model is then told that it timed out. It also
   * limits how long a request for a user's approval stays open, by default 30 days.
   */
  approvalTimeout?: string;
  /**
   * Leaves toolApproval and needsApproval to the user, and lets each request take one decision. A string names the
   * agent that keeps the open requests, in place of "user-approvals".
   */
  userApprovals?: boolean | string;
  /** The folder of the file parts whose URL is a reference. The file parts that tools return are saved there. */
  files?: Files;
  /** Gives each model request and call a span. It needs the packages `@opentelemetry/api` and `@ai-sdk/otel`. */
  tracing?: boolean;
  /** Limits the agent's model requests in flight across all runs. The workflow must be concurrent. */
  modelConcurrency?: number;
  /** The retries of a request while the server is unavailable. The default is maxRetries if that is set, or else 300. */
  modelRetries?: number;
  /**
   * Gets the chunks of each streamed request live, and never in a replay. If it throws, or takes over 10 seconds for a
   * chunk, it gets no more chunks of that attempt.
   */
  onStream?: (chunk: StreamChunk) => unknown;
}

/** The Failure of a stopped agent, whose code is "AbortError", or of a model request. */
export interface AgentFailure extends Failure {
  /** The messages of the finished steps, with a result for each call. */
  responseMessages: ModelMessage[];
}

interface FunctionOptions<TOOLS extends ToolSet> extends DurableOptions {
  tools?: TOOLS;
  /** Declares which tools need an approval, and applies to each generation that has no toolApproval of its own. */
  toolApproval?: ToolApprovalConfiguration<NoInfer<TOOLS>, any>;
}

/** Declares an agent's tools on the app, and returns an agent for workflows. Call it before app.main. */
export function durable<A extends Pick<ToolLoopAgent, "version">>(app: App, agent: A, options?: DurableOptions): A;

/** Declares the tools on the app, and returns a generateText for workflows. Call it before app.main. */
export function durable<TOOLS extends ToolSet>(
  app: App,
  generate: typeof generateText,
  options?: FunctionOptions<TOOLS>,
): typeof generateText;

/** Declares the tools on the app, and returns a streamText for workflows. Call it before app.main. */
export function durable<TOOLS extends ToolSet>(
  app: App,
  stream: typeof streamText,
  options?: FunctionOptions<TOOLS>,
): typeof streamText;

export {}; // keeps the other types private
