import { stripTypeScriptTypes } from "node:module";

/** A string that is only a path, in an import or anywhere else, such as the script of a worker thread. */
const TYPESCRIPT_PATH = /(["`])([^\s"`]+)\.ts\1/g;

/**
 * Removes a module's types and points its paths at .js files. Types become spaces, so a stack trace has the line numbers of the
 * source.
 */
export function toJavaScript(source: string): string {
  return stripTypeScriptTypes(source).replace(TYPESCRIPT_PATH, "$1$2.js$1");
}
