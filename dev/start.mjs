// `npm start`: installs what is missing, then starts the launcher.
import { prepare } from "./install.mjs";

await prepare();
await import("./start.ts");
