export { silentLogger } from "#runtime/log.ts";
