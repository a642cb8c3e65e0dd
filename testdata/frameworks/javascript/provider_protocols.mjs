// The wire formats of four model APIs, after their references and the types of their official clients.
//
// A reply is { text, euros, reason, error }. With euros, it ends with a call of the tool pay. Each protocol turns it
// into a body or into events, and says which event is the first to prove the reply complete.

export const USAGE = { input: 11, output: 7 };
const SIGNATURE = Buffer.from("signed thoughts").toString("base64");

const words = (text) => text?.match(/\S+\s*/g) ?? [];
const halves = (text) => [text.slice(0, text.length / 2), text.slice(text.length / 2)];
const data = (value) => `data: ${JSON.stringify(value)}\n\n`;
const named = (value) => `event: ${value.type}\n${data(value)}`;
const argumentsOf = ({ euros }) => JSON.stringify({ euros });

const chat = {
  path: /\/chat\/completions$/,
  isEnd: (event) => /"finish_reason":"/.test(event),
  errorBody: (error) => ({ error: { message: "no", type: "server_error", param: null, code: null, ...error } }),
  lacksSignature: () => false,

  body(reply) {
    const call = { id: "call_1", type: "function", function: { name: "pay", arguments: argumentsOf(reply) } };
    const message = { role: "assistant", content: reply.text ?? null, tool_calls: reply.euros && [call] };
    const reason = reply.reason ?? (reply.euros ? "tool_calls" : "stop");
    return {
      id: "chatcmpl-1",
      object: "chat.completion",
      created: 1,
      model: "test",
      choices: [{ index: 0, message, finish_reason: reason, native_finish_reason: reply.gatewayReason }],
      usage: { prompt_tokens: USAGE.input, completion_tokens: USAGE.output, total_tokens: USAGE.input + USAGE.output },
    };
  },

  *events(reply, request) {
    const { choices, usage, ...head } = { ...this.body(reply), object: "chat.completion.chunk" };
    const chunk = (delta, reason = null) => data({ ...head, choices: [{ index: 0, delta, finish_reason: reason }] });

    yield chunk({ role: "assistant", content: "" });
    for (const content of words(reply.text)) yield chunk({ content });
    for (const call of choices[0].message.tool_calls ?? []) {
      yield chunk({ tool_calls: [{ index: 0, ...call, function: { name: "pay", arguments: "" } }] });
      for (const half of halves(argumentsOf(reply))) {
        yield chunk({ tool_calls: [{ index: 0, function: { arguments: half } }] });
      }
    }
    if (reply.error) return yield data(this.errorBody(reply.error));

    yield chunk({}, choices[0].finish_reason);
    if (request.stream_options?.include_usage) yield data({ ...head, choices: [], usage });
    yield "data: [DONE]\n\n";
  },
};

const responses = {
  path: /\/responses$/,
  isEnd: (event) => event.startsWith("event: response.completed"),
  errorBody: chat.errorBody,

  lacksSignature({ input }) {
    const isReasoning = (item) => item.encrypted_content === SIGNATURE || item.id === "rs_1"; // or a stored one
    return Array.isArray(input) && input.some(({ type }) => type === "function_call_output") && !input.some(isReasoning);
  },

  body(reply) {
    const status = reply.error ? "failed" : reply.reason ? "incomplete" : "completed";
    const content = [{ type: "output_text", text: reply.text, annotations: [], logprobs: [] }];
    const call = { type: "function_call", call_id: "call_1", name: "pay", arguments: argumentsOf(reply) };
    const output = [
      { id: "rs_1", type: "reasoning", summary: [], encrypted_content: SIGNATURE },
      reply.text && { id: "msg_1", type: "message", role: "assistant", status: "completed", content },
      reply.euros && { id: "fc_1", status: "completed", ...call },
    ];
    return {
      id: "resp_1",
      object: "response",
      created_at: 1,
      model: "test",
      status,
      error: reply.error ? { message: "no", ...reply.error } : null,
      incomplete_details: reply.reason ? { reason: reply.reason } : null,
      output: output.filter(Boolean),
      parallel_tool_calls: true,
      tool_choice: "auto",
      tools: [],
      usage: {
        input_tokens: USAGE.input,
        input_tokens_details: { cached_tokens: 0 },
        output_tokens: USAGE.output,
        output_tokens_details: { reasoning_tokens: 0 },
        total_tokens: USAGE.input + USAGE.output,
      },
    };
  },

  *events(reply) {
    let number = 0;
    const event = (type, fields) => named({ type: `response.${type}`, sequence_number: number++, ...fields });
    const response = this.body(reply);
    const begun = { ...response, status: "in_progress", error: null, incomplete_details: null, output: [], usage: null };

    yield event("created", { response: begun });
    for (const [index, item] of response.output.entries()) {
      const place = { output_index: index, item_id: item.id };
      const empty = { message: { content: [] }, function_call: { arguments: "" } }[item.type];
      yield event("output_item.added", { output_index: index, item: { ...item, ...empty } });

      for (const part of item.content ?? []) {
        const within = { ...place, content_index: 0 };
        yield event("content_part.added", { ...within, part: { ...part, text: "" } });
        for (const delta of words(part.text)) yield event("output_text.delta", { ...within, delta, logprobs: [] });
        yield event("output_text.done", { ...within, text: part.text, logprobs: [] });
        yield event("content_part.done", { ...within, part });
      }
      if (item.arguments) {
        for (const delta of halves(item.arguments)) yield event("function_call_arguments.delta", { ...place, delta });
        yield event("function_call_arguments.done", { ...place, name: item.name, arguments: item.arguments });
      }
      yield event("output_item.done", { output_index: index, item });
    }

    if (!reply.errorEvent) return yield event(response.status, { response });
    yield named({ type: "error", sequence_number: number, param: null, ...response.error });
  },
};

const anthropic = {
  path: /\/messages$/,
  isEnd: (event) => event.startsWith("event: message_delta"),
  errorBody: (error) => ({ type: "error", error: { type: "api_error", message: "no", ...error } }),

  lacksSignature({ messages }) {
    const has = (content, test) => Array.isArray(content) && content.some(test);
    const calling = messages.filter(({ content }) => has(content, ({ type }) => type === "tool_use"));
    return calling.some(({ content }) => content[0].signature !== SIGNATURE);
  },

  body(reply) {
    const content = [
      { type: "thinking", thinking: "hm", signature: SIGNATURE },
      reply.text && { type: "text", text: reply.text },
      reply.euros && { type: "tool_use", id: "toolu_1", name: "pay", input: { euros: reply.euros } },
    ];
    return {
      id: "msg_1",
      type: "message",
      role: "assistant",
      model: "test",
      content: content.filter(Boolean),
      stop_reason: reply.reason ?? (reply.euros ? "tool_use" : "end_turn"),
      stop_sequence: null,
      usage: { input_tokens: USAGE.input, output_tokens: USAGE.output },
    };
  },

  *events(reply) {
    const { content, stop_reason: reason, usage, ...head } = this.body(reply);
    const message = { ...head, content: [], stop_reason: null, usage: { ...usage, output_tokens: 1 } };
    yield named({ type: "message_start", message });
    yield named({ type: "ping" });

    for (const [index, block] of content.entries()) {
      const delta = (type, fields) => named({ type: "content_block_delta", index, delta: { type, ...fields } });
      const empty = { thinking: { thinking: "", signature: "" }, text: { text: "" }, tool_use: { input: {} } };
      yield named({ type: "content_block_start", index, content_block: { ...block, ...empty[block.type] } });

      if (block.thinking) yield delta("thinking_delta", { thinking: block.thinking });
      if (block.signature) yield delta("signature_delta", { signature: block.signature });
      for (const text of words(block.text)) yield delta("text_delta", { text });
      for (const json of block.input ? ["", ...halves(argumentsOf(reply))] : []) {
        yield delta("input_json_delta", { partial_json: json });
      }
      yield named({ type: "content_block_stop", index });
    }
    if (reply.error) return yield named(this.errorBody(reply.error));

    const end = { stop_reason: reason, stop_sequence: null };
    yield named({ type: "message_delta", delta: end, usage: { output_tokens: usage.output_tokens } });
    yield named({ type: "message_stop" });
  },
};

const google = {
  path: /:(stream)?generateContent/i,
  isEnd: (event) => event.includes("finishReason"),
  errorBody: (error, code) => ({ error: { code, message: "no", status: "UNKNOWN", ...error } }),

  lacksSignature({ contents }) {
    const calls = contents.flatMap(({ parts }) => parts).filter((part) => part.functionCall);
    return calls.some((part) => part.thoughtSignature !== SIGNATURE);
  },

  // A call has no ID and is never split, and its reason is STOP too. A reply without parts has no content.
  body(reply, parts = this.parts(reply, [reply.text]), finishReason = reply.reason ?? "STOP") {
    const content = parts.length > 0 ? { role: "model", parts } : undefined;
    const [input, output] = [USAGE.input, finishReason ? USAGE.output : 1];
    return {
      candidates: [{ index: 0, content, finishReason: finishReason || undefined }],
      usageMetadata: { promptTokenCount: input, candidatesTokenCount: output, totalTokenCount: input + output },
      modelVersion: "test",
      responseId: "response-1",
    };
  },

  parts({ euros }, texts) {
    const call = { functionCall: { name: "pay", args: { euros } }, thoughtSignature: SIGNATURE };
    return [...texts.filter(Boolean).map((text) => ({ text })), ...(euros ? [call] : [])];
  },

  *events(reply) {
    const event = (value) => `data: ${JSON.stringify(value)}\r\n\r\n`;
    const parts = this.parts(reply, words(reply.text));
    for (const part of parts) yield event(this.body(reply, [part], ""));

    if (!reply.error) yield event(this.body(reply, parts.length > 0 ? [{ text: "" }] : []));
    else if (reply.errorEvent) yield event(this.errorBody(reply.error));
    else yield `${JSON.stringify(this.errorBody(reply.error), null, 2)}\n`; // not an event, but Gemini sends it
  },
};

export const PROTOCOLS = { chat, responses, anthropic, google };
