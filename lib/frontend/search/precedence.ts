import { PRECEDENCE_ADVICE } from "#core/filter/parse.ts";

export { PRECEDENCE_ADVICE, precedenceWarnings } from "#core/filter/parse.ts";

/** Leaves the warning about AND and OR out of a server's warnings, for a client that has checked the filter as it was typed. */
export function withoutPrecedenceWarnings(warnings: readonly string[]): string[] {
  return warnings.filter((warning) => !warning.startsWith(PRECEDENCE_ADVICE));
}
