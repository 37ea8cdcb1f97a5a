export { shellQuote } from "#core/shell.ts";
