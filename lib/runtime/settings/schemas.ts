import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { z } from "zod";

import {
  findIgnored,
  hasSeveralHosts,
  isMalformed,
  ONE_HOST_RULE,
  readDatabaseUrl,
  VALID_URL_RULE,
} from "#core/database-url.ts";
import { DAY_MS, HOUR_MS } from "#core/time-units.ts";
import { CERTIFICATES_RULE, readCertificates } from "#core/tls.ts";

/** Parses a setting's text into its value. Its error messages never contain a secret. */
export type Schema<T> = z.ZodType<T, string>;

const DURATION_UNITS = { ms: 1, s: 1_000, m: 60_000, h: HOUR_MS, d: DAY_MS } as const;
const SIZE_UNITS = { B: 1, KiB: 1024, MiB: 1024 ** 2, GiB: 1024 ** 3 } as const;

/** Any text, trimmed. */
export const text: Schema<string> = z.string().trim();

/** A whole number from `min` to `max`. */
export function integer(min: number, max: number): Schema<number> {
  return z
    .string()
    .trim()
    .regex(/^\d{1,15}$/, `must be a whole number from ${min} to ${max}`)
    .transform(Number)
    .refine((value) => value >= min && value <= max, `must be from ${min} to ${max}`);
}

/** A number from 0 to 1, such as 0.05. */
export const ratio: Schema<number> = z
  .string()
  .trim()
  .regex(/^(0|1|0?\.\d{1,15}|1\.0{1,15})$/, "must be a number from 0 to 1, such as 0.05")
  .transform(Number);

/** One or more certificates in PEM. */
export const certificates: Schema<string> = z
  .string()
  .transform((value) => readCertificates(value, X509Certificate))
  .refine((value) => value !== "", CERTIFICATES_RULE);

/** A TCP port; 0 lets the system choose one. */
export const port: Schema<number> = integer(0, 65_535);

/** A duration with its unit, such as 250ms, 30s or 7d, parsed into milliseconds. */
export function duration(min: string, max: string): Schema<number> {
  return quantity(DURATION_UNITS, min, max, "a duration with its unit (ms, s, m, h or d), such as 30s");
}

/** A calendar period. One of the two fields is 0. */
export interface Period {
  readonly months: number;
  readonly days: number;
}

/** Whole months or days, such as 13mo or 400d, from the given minimum up to 100 years. */
export function period(minimum: Period): Schema<Period> {
  return z
    .string()
    .trim()
    .transform((value): Period => {
      const [, digits, unit] = /^(\d{1,5})\s*(mo|d)$/.exec(value) ?? [];
      const count = digits === undefined ? -1 : Number(digits);
      return unit === "mo" ? { months: count, days: 0 } : { months: 0, days: count };
    })
    .refine(
      ({ months, days }) =>
        months === 0 ? days >= minimum.days && days <= 36_525 : months >= minimum.months && months <= 1_200,
      `must be whole months or days, such as 13mo or 400d, at least ${minimum.months}mo or ${minimum.days}d`,
    );
}

/** A size with its unit, such as 512KiB, parsed into bytes. */
export function size(min: string, max: string): Schema<number> {
  return quantity(SIZE_UNITS, min, max, "a size with its unit (B, KiB, MiB or GiB), such as 64MiB");
}

/** Like {@link size}, but also in the decimal units in which disks are sold. */
export const diskSize: Schema<number> = quantity(
  { ...SIZE_UNITS, TiB: 1024 ** 4, MB: 1e6, GB: 1e9, TB: 1e12 },
  "1MB",
  "1000TB",
  "a whole number with its unit (MB, GB, TB, MiB, GiB or TiB), such as 10GB",
);

function quantity(
  units: Readonly<Record<string, number>>,
  min: string,
  max: string,
  expected: string,
): Schema<number> {
  const read = (value: string): number => {
    const [, digits, unit] = /^(\d{1,12})\s*([A-Za-z]+)$/.exec(value) ?? [];
    return Number(digits) * (units[unit ?? ""] ?? Number.NaN);
  };
  const [minimum, maximum] = [read(min), read(max)];
  return z
    .string()
    .trim()
    .transform(read)
    .refine((value) => value >= minimum && value <= maximum, `must be ${expected}, from ${min} to ${max}`);
}

/** One of the given words. */
export function oneOf<const T extends string>(...words: readonly [T, ...T[]]): Schema<T> {
  return z
    .string()
    .trim()
    .pipe(z.enum(words, `must be one of ${words.join(", ")}`));
}

/** true or false. */
export const flag: Schema<boolean> = oneOf("true", "false").transform((value) => value === "true");

/** A comma-separated list. Items are trimmed, empty ones are dropped, and the rest are parsed by `item`. */
export function listOf<T>(item: Schema<T>): Schema<readonly T[]> {
  return z
    .string()
    .transform((value) =>
      value
        .split(",")
        .map((part) => part.trim())
        .filter((part) => part !== ""),
    )
    .pipe(z.array(item));
}

/** A URL with one of the given protocols, kept as its text. */
export function url(...protocols: readonly string[]): Schema<string> {
  return z
    .string()
    .trim()
    .superRefine((value, context) => {
      const message = urlProblem(value, protocols);
      if (message !== undefined) context.addIssue({ code: "custom", message });
    });
}

/** A PostgreSQL URL with one host, and with no security parameter that Weir would ignore. */
export const databaseUrl: Schema<string> = z
  .string()
  .refine((value) => !hasSeveralHosts(value), ONE_HOST_RULE)
  .pipe(
    z
      .string()
      .trim()
      .regex(/^postgres(ql)?:/i, "must be a URL that begins with postgres:// or postgresql://"),
  )
  .pipe(z.string().refine((value) => !isMalformed(value), { error: VALID_URL_RULE, abort: true }))
  .superRefine((value, context) => {
    const ignored = findIgnored(readDatabaseUrl(value).parameters);
    for (const { name, advice } of ignored.filter((each) => each.isProtective))
      context.addIssue(`has ${name}, which Weir would ignore; ${advice}. Correct or remove it.`);
  });

/** Why a text is not a URL with one of the protocols, or undefined if it is one. It never quotes the text. */
export function urlProblem(value: string, protocols: readonly string[]): string | undefined {
  if (protocols.includes(URL.parse(value)?.protocol ?? "")) return undefined;
  const beginnings = protocols.map((protocol) => `${protocol}//`);
  return beginnings.some((beginning) => value.toLowerCase().startsWith(beginning))
    ? VALID_URL_RULE
    : `must be a URL that begins with ${beginnings.join(" or ")}`;
}

/** An origin as a browser sends it, such as https://console.example, or `*` for any. */
export const origin: Schema<string> = z
  .string()
  .refine(
    (value) => value === "*" || URL.parse(value)?.origin === value,
    "must be an origin such as https://console.example (no path, no slash at the end), or *",
  );

/** A host name or address with its port. */
export const hostPort: Schema<string> = z.string().refine((value) => {
  const [, , number] = /^(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+):(\d{1,5})$/.exec(value) ?? [];
  return number !== undefined && Number(number) <= 65_535;
}, "must be host:port, such as kafka-1:9092");

/** The name of a CloudEvents extension attribute. */
export const attributeName: Schema<string> = z
  .string()
  .regex(/^[a-z0-9]{1,40}$/, "must be 1 to 40 of the characters a-z 0-9, such as tenant");

/** The name of a topic, consumer group or client. Kafka's rules apply in both event logs. */
export const eventLogName: Schema<string> = z
  .string()
  .trim()
  .regex(/^[A-Za-z0-9._-]{1,249}$/, "must be 1 to 249 of the characters A-Z a-z 0-9 . _ -");

/** The name of an AWS region. */
export const awsRegion: Schema<string> = text.refine(
  (name) => /^[a-z]+(-[a-z]+)+-\d+$/.test(name),
  "must be a region such as eu-west-1",
);

/** The path of a file that may change at run time, parsed into a function that returns its current content. */
export const reloadableFile: Schema<() => string> = z.string().transform((path, context) => {
  const read = (): string => readFileSync(path, "utf8");
  try {
    read();
    return read;
  } catch (error) {
    const code = error instanceof Error && "code" in error ? String(error.code) : String(error);
    context.addIssue({ code: "custom", message: `must be the path of a readable file (${path}: ${code})` });
    return z.NEVER;
  }
});

/** The path of a file, parsed into the file's content. */
export const file: Schema<string> = reloadableFile.transform((read) => read());

/** A public key in PEM. Line breaks may be written as \n, since some environments cannot hold them. */
export const pem: Schema<string> = z
  .string()
  .transform((value) => value.replaceAll("\\n", "\n").trim())
  .refine(
    (value) => /^-----BEGIN [A-Z ]+-----\n[^]+\n-----END [A-Z ]+-----$/.test(value),
    "must be a public key in PEM (-----BEGIN PUBLIC KEY----- …)",
  );
