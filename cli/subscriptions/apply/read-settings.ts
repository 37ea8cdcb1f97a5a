import {
  type DescField,
  type DescMessage,
  fromJson,
  type JsonObject,
  type JsonValue,
  ScalarType,
  toJson,
} from "@bufbuild/protobuf";
import { durationFromMs, DurationSchema } from "@bufbuild/protobuf/wkt";

import { SubscriptionSchema } from "../../../sdk/gen/weir/v1/subscription_pb.ts";
import { parseDuration } from "../../../lib/frontend/duration.ts";
import { parseTimestamp, type Timestamp } from "../../command/time.ts";
import { isObject } from "../../files/exact-json.ts";
import { variableOrEmpty } from "../option-values.ts";
import { type Wanted } from "./change.ts";
import {
  choicesIn,
  formatPath,
  hasBehavior,
  isDuration,
  isUrl,
  type Path,
  SECRET_URL,
  setAt,
  SIGNING_SECRET,
  START_TIME,
  WEBHOOK_URL,
  writableFields,
} from "./fields.ts";

// Reads one subscription of a file. No message quotes a value, because it may be a secret.

/** The settings of one subscription in a file. */
export interface FileSettings extends Required<Omit<Wanted, "parent" | "id">> {
  /** The names of the environment variables, by the formatted paths of their settings. */
  readonly variables: ReadonlyMap<string, string>;
}

/** Reports what is wrong with a value. */
export type Report = (path: Path, problem: string) => undefined;

const NAME_VARIABLE = "Put it in an environment variable, and write {env: NAME} here.";
const KINDS = writableFields(SubscriptionSchema).flatMap(({ name, oneof }) => (oneof ? [name] : []));

/** Reads the members of a subscription, and the variables that they name. The result is meaningful only if nothing was reported. */
export function readSettings(members: unknown, report: Report): FileSettings {
  const variables = new Map<string, string>();
  const hidden: Path[] = [];
  const unavailable: Path[] = [];

  function readMessage(message: DescMessage, value: unknown, path: Path, others: Path = []): JsonObject {
    const fields = writableFields(message);
    const json: JsonObject = {};
    const chosen = new Map<unknown, string>();
    for (const [key, each] of entriesOf(value, path, report)) {
      const field = fields.find(({ name }) => name === key);
      if (field === undefined) {
        const known = [...fields.map(({ name }) => name), ...others];
        if (!known.includes(key)) report([...path, key], `Unknown key. Use: ${known.join(", ")}.`);
      } else if (chosen.has(field.oneof)) {
        report([...path, key], `Give either this or ${chosen.get(field.oneof)}.`);
      } else {
        if (field.oneof !== undefined) chosen.set(field.oneof, key);
        json[key] = readField(field, each, [...path, key]) ?? null;
      }
    }
    return json;
  }

  function readField(field: DescField, value: unknown, path: Path): JsonValue | undefined {
    if (field.fieldKind === "map") {
      const entries = entriesOf(value, path, report).flatMap(([key, each]) => {
        // A message would drop it without a word.
        if (key === "__proto__") return report([...path, key], "This name is not allowed.") ?? [];
        const read = readValue(field, each, [...path, key]);
        return read === undefined ? [] : [[key, read] as const];
      });
      return Object.fromEntries(entries);
    }
    if (field.fieldKind !== "list") return readValue(field, value, path);
    if (!Array.isArray(value)) return report(path, "Give a list, such as [a, b].");
    return value.flatMap((each, index) => readValue(field, each, [...path, String(index)]) ?? []);
  }

  function readValue(field: DescField, value: unknown, path: Path): JsonValue | undefined {
    if (isDuration(field)) {
      const ms = typeof value === "string" || value === 0 ? parseDuration(String(value)) : undefined;
      if (ms === undefined) return report(path, "Give a duration with its unit, such as 30s, 5m or 2h.");
      return toJson(DurationSchema, durationFromMs(ms));
    }
    if (field.message !== undefined) return readMessage(field.message, value, path);
    if (field.enum !== undefined) {
      const choices = choicesIn(field);
      const [, name] = [...choices].find((names) => names.includes(value as string)) ?? [];
      return name ?? report(path, `Use one of: ${[...choices.keys()].join(", ")}.`);
    }
    if (field.scalar === ScalarType.BOOL)
      return typeof value === "boolean" ? value : report(path, "Write true or false, without quotes.");
    if (field.scalar !== ScalarType.STRING) {
      const isInteger = typeof value === "number" && value === (value | 0) && value >= 0;
      return isInteger ? value : report(path, "Write a whole number from 0 to 2147483647, in plain digits.");
    }
    if (isUrl(field) && typeof value === "string" && value.includes("${"))
      return report(path, `A URL cannot have a placeholder. ${NAME_VARIABLE}`);
    return readText(value, path, hasBehavior(field, "INPUT_ONLY"));
  }

  function readText(value: unknown, path: Path, isSecret: boolean): string | undefined {
    if (isObject(value) && Object.keys(value).join() === "env") return readVariable(value["env"], path);
    if (isSecret)
      return report(path, `This is a secret, which does not belong in the file. ${NAME_VARIABLE}`);
    if (typeof value === "string")
      return value.isWellFormed() ? value : report(path, "The text has an unpaired surrogate. Remove it.");
    if (value === null) return report(path, 'The value is missing. Give one, write "", or remove the key.');
    return report(path, `YAML reads this as ${kindOf(value)}. Put it in single quotes to make it text.`);
  }

  function readVariable(name: unknown, path: Path): string | undefined {
    if (typeof name !== "string" || !/^[A-Za-z_]\w*$/.test(name) || name.startsWith("whsec_"))
      return report(path, "Give the name of an environment variable, without $, as in {env: API_KEY}.");
    const value = variableOrEmpty(name);
    variables.set(formatPath(path), name);
    hidden.push(path);
    if (value === "") unavailable.push(path);
    return value;
  }

  const json = readMessage(SubscriptionSchema, members, [], [...SIGNING_SECRET, START_TIME]);
  // Zero means that these are not set, as it does for their flags.
  for (const name of ["delay", "late_after", "expect_every"]) if (json[name] === "0s") delete json[name];
  const given = isObject(members) ? members : {};
  if (isObject(members) && ![...KINDS, "expect", "expect_every"].some((kind) => kind in json))
    report(
      [],
      `Give a destination: ${KINDS.slice(0, -1).join(", ")} or ${KINDS.at(-1)}. To only expect events, give expect_every or expect.`,
    );
  const secret = "secret" in given ? readText(given["secret"], SIGNING_SECRET, true) : undefined;
  const startTime = START_TIME in given ? readStartTime(given[START_TIME], report) : undefined;

  const { url, secret_url: isSecretUrl } = (json["webhook"] ?? {}) as JsonObject;
  if (variables.has(formatPath(WEBHOOK_URL))) setAt(json, SECRET_URL, isSecretUrl ?? true);
  else if (isSecretUrl === true && url)
    report(
      WEBHOOK_URL,
      `With secret_url, this is a secret, which does not belong in the file. ${NAME_VARIABLE}`,
    );

  const subscription = fromJson(SubscriptionSchema, json);
  return { subscription, secret: secret ?? "", startTime, hidden, unavailable, variables };
}

function readStartTime(value: unknown, report: Report): Timestamp | undefined {
  try {
    const time = typeof value === "string" ? parseTimestamp(value) : undefined;
    return time ?? report([START_TIME], "Give a time such as 2026-11-01T09:30:00Z or now-7d.");
  } catch {
    return report([START_TIME], "This date or time does not exist. Correct it.");
  }
}

/** The members of a mapping. Reports any other value. */
export function entriesOf(value: unknown, path: Path, report: Report): [string, unknown][] {
  if (isObject(value)) return Object.entries(value);
  report(
    path,
    `Give keys with values here, or {} for none. It is ${value === null ? "empty" : kindOf(value)}.`,
  );
  return [];
}

function kindOf(value: unknown): string {
  if (typeof value === "number" || JSON.isRawJSON(value)) return "a number";
  if (typeof value === "boolean") return "true or false";
  if (typeof value === "string") return "text";
  return Array.isArray(value) ? "a list" : "keys with values";
}
