import { charactersFoldingTo } from "#core/filter/fold-case.ts";
import { type FullText, fullTextOf } from "#core/filter/full-text.ts";
import { INCOMPLETE_TERM } from "#core/search/terms.ts";
import { type Parameters } from "../db/encoding/parameters.ts";

import { HAS_ESCAPE, IS_JSON, IS_TEXT, PAYLOAD } from "./payload.ts";
import { isStorable, NO_ROWS } from "./values.ts";

/** SQL: whether a row's terms are incomplete. */
export const INCOMPLETE: string = `terms @> '{${INCOMPLETE_TERM}}'::int4[]`;

/** SQL: matches a word, a phrase or an integer. See {@link fullTextOf}. */
export function matchText(text: string, parameters: Parameters): string {
  const fullText = fullTextOf(text);
  const asText = matchWords(fullText, parameters);
  return fullText.integer === undefined
    ? asText
    : `(${asText} or ${hasInteger(fullText.integer, parameters)})`;
}

function hasInteger({ decimal, terms }: NonNullable<FullText["integer"]>, { bind }: Parameters): string {
  const mayHave = terms.length === 0 ? "" : ` and (terms @> ${bind(terms, "int4[]")} or ${INCOMPLETE})`;
  const has = `jsonb_path_exists(${PAYLOAD}::jsonb, 'strict $.** ? (@ == $value)', ${bind(`{"value":${decimal}}`, "jsonb")})`;
  return `case when ${IS_JSON}${mayHave} then ${has} else false end`;
}

function matchWords({ terms, folded: needle, isPlainWord }: FullText, parameters: Parameters): string {
  if (!isStorable(needle)) return NO_ROWS;
  const parameter = parameters.bind(patternOf(needle), "text");
  const occurs = occursAnywhere(parameter, JSON.stringify(needle).length > needle.length + 2);
  if (terms.length === 0) return occurs;
  const hasTerms = `terms @> ${parameters.bind(terms, "int4[]")}`;
  return isPlainWord
    ? `case when ${INCOMPLETE} then ${occurs} else ${hasTerms} end`
    : `((${hasTerms} or ${INCOMPLETE}) and ${occurs})`;
}

/** The only character that folds to two: "i" and a combining dot. A match may start or end between them. */
const DOTTED_I = "İ";
const DOT = "\u0307";

/**
 * A regular expression that matches wherever the folded text would contain `needle`. It lists every spelling of each
 * letter, because PostgreSQL's own case mapping depends on its version, its locale and its ICU library.
 */
function patternOf(needle: string): string {
  const parts = needle.match(/i\u0307|./gsu) ?? [];
  const patterns = parts.map((part, index) => {
    if (part === `i${DOT}`) return `(?:[iI]${DOT}|${DOTTED_I})`;
    const isHalfOfDottedI = (part === DOT && index === 0) || (part === "i" && index === parts.length - 1);
    const others = charactersFoldingTo(part) + (isHalfOfDottedI ? DOTTED_I : "");
    return others === "" ? part.replace(/[$()*+.?[\\\]^{|}]/, "\\$&") : `[${part}${others}]`;
  });
  return patterns.join("");
}

/** SQL: whether the bound pattern matches any of the event's strings. */
function occursAnywhere(parameter: string, isEscapedInJson: boolean): string {
  const occursIn = (text: string): string => `${text} collate "C" ~ ${parameter}`;
  const attributes = ["id", "source", "type", "subject"].map(occursIn);
  const extensions = `exists (select from jsonb_each_text(extensions) as extension where ${occursIn("extension.value")})`;
  const strings = `jsonb_path_query(${PAYLOAD}::jsonb, 'strict $.** ? (@.type() == "string")')`;
  const inStrings = `exists (select from ${strings} as string where ${occursIn("(string #>> '{}')")})`;
  // Parse the JSON only if it may contain the text, either literally or escaped.
  const may = isEscapedInJson ? HAS_ESCAPE : `(${occursIn(PAYLOAD)} or ${HAS_ESCAPE})`;
  const data = `case when ${IS_JSON} then ${may} and ${inStrings} when ${IS_TEXT} then ${occursIn(PAYLOAD)} else false end`;
  return `(${[...attributes, extensions, data].join(" or ")})`;
}
