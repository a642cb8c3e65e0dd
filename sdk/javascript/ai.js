// The adapter for Vercel's AI SDK. Only this entry point needs the package "ai".

export { durable } from "./lib/adapters/vercel.js";
