import { weir } from "../weir.ts";
import { handlers } from "./handlers.ts";

const stop = new AbortController();
process.on("SIGINT", () => stop.abort());
process.on("SIGTERM", () => stop.abort());

console.log("Billing is running. Press Ctrl-C to stop it.");
await weir.consume("invoices", handlers, { signal: stop.signal, stopTimeoutMs: 20_000 });
console.log("Billing has stopped.");
// A handler that has outlasted the timeout would otherwise keep the process alive.
process.exit();
