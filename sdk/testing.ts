export { createTestClient, type TestClient, type TestClientOptions } from "./ingest/test-client.ts";
export { createTestOutbox, type TestOutbox } from "./outbox/test-outbox.ts";
export { type SignedWebhook, type SignOptions, signWebhook } from "./webhook/sign.ts";
export { type HandlerRun, runBatchHandler, runHandler, type RunHandlerOptions } from "./inbox/run-handler.ts";
