import { quote } from "../violations.ts";
import { ANY_ELEMENT, MAX_PATH } from "../search/terms.ts";
import { printedSegment } from "./print.ts";
import { type Scanner, take, takeQuoted } from "./syntax/scanner.ts";
import { nearest } from "./suggest.ts";
import { type Field, type FieldName, type Segment } from "./tree.ts";

const FIELDS: Readonly<Record<string, Field>> = {
  id: { kind: "string", name: "id" },
  source: { kind: "string", name: "source" },
  type: { kind: "string", name: "type" },
  subject: { kind: "string", name: "subject" },
  time: { kind: "time", name: "time" },
  receive_time: { kind: "time", name: "receive_time" },
  severity: { kind: "severity" },
  tags: { kind: "tags" },
  dataschema: { kind: "string", name: "dataschema" },
  datacontenttype: { kind: "string", name: "datacontenttype" },
  principal: { kind: "string", name: "principal" },
  partition: { kind: "position", name: "partition" },
  offset: { kind: "position", name: "offset" },
} satisfies Record<Exclude<FieldName, "ext" | "data">, Field>;
const NAMES = [...Object.keys(FIELDS), "ext", "data"];

/** The principal and the position describe the installation, and would tell a tenant about the others. */
const IS_FOR_TENANTS: Readonly<Record<FieldName, boolean>> = {
  id: true,
  source: true,
  type: true,
  subject: true,
  time: true,
  receive_time: true,
  severity: true,
  tags: true,
  dataschema: true,
  datacontenttype: true,
  principal: false,
  partition: false,
  offset: false,
  ext: true,
  data: true,
};
/** The fields that tenants and viewers may use. */
export const TENANT_FIELDS: readonly string[] = NAMES.filter((name) => IS_FOR_TENANTS[name as FieldName]);

/** The fields that a tenant's filters and templates may use. Undefined for the operator, who may use all. */
export function allowedFieldsOf(tenant: string | undefined): readonly string[] | undefined {
  return tenant === undefined ? undefined : TENANT_FIELDS;
}

/** Whether a word is the name of a field, or starts like the path of one. */
export function isFieldName(word: string): boolean {
  return Object.hasOwn(FIELDS, word) || /^(?:data|ext)\../.test(word);
}

/** Reads a field name and its path. Reports an error and returns undefined if the field is invalid. */
export function takeField(scanner: Scanner): Field | undefined {
  const position = scanner.at;
  const name = take(scanner, NAME) ?? "";
  const path = takePath(scanner, position);
  return path && fieldOf(scanner, position, name, path);
}

/** Like the parser's WORD, but excludes dots. */
const NAME = /(?:[^\s()"'=<>!:,[\]\\&|~.]|&(?!&)|\|(?!\|))+/y;

/** Reads all path segments. Returns undefined if any of them is invalid. */
function takePath(scanner: Scanner, start: number): Segment[] | undefined {
  const path: Segment[] = [];
  // The rest is read to report its errors too, but a text of nothing but errors would take long.
  for (let errors = 0; errors <= MAX_PATH;) {
    const position = scanner.at;
    const sign = take(scanner, /[.[]/y);
    if (sign === undefined) return errors === 0 ? path : undefined;
    const segment = sign === "." ? takeMember(scanner, position) : takeIndex(scanner, position, start);
    if (segment === undefined) errors += 1;
    else path.push(segment);
  }
  return undefined;
}

function takeMember(scanner: Scanner, position: number): string | undefined {
  if (/["']/.test(scanner.text[scanner.at] ?? "")) {
    const { runs } = takeQuoted(scanner);
    if (runs.length === 1) return runs[0];
    scanner.report(
      position + 1,
      String.raw`Wildcards are not supported in field names. For a literal asterisk, write \*.`,
    );
    return undefined;
  }
  const name = take(scanner, NAME);
  if (name?.includes("*") === false) return name;
  if (name !== undefined)
    scanner.report(
      position,
      "Wildcards are not supported in field names. Use [*] to match any array element.",
    );
  else
    scanner.report(position, 'Missing field name after ".".', {
      expected: "a name, quoted if it contains special characters",
    });
  return undefined;
}

/** @param start the position of the field's name. */
function takeIndex(scanner: Scanner, position: number, start: number): Segment | undefined {
  const index = take(scanner, /\s*(?:\d{1,9}|\*)\s*\]/y)
    ?.slice(0, -1)
    .trim();
  if (index !== undefined) return index === "*" ? ANY_ELEMENT : Number(index);
  const isQuoted = /["']/.test(scanner.text[scanner.at] ?? "");
  const name = isQuoted ? takeQuoted(scanner).runs.join("*") : take(scanner, /[^\s()"'=<>!:,[\]&|]+/y);
  const isName =
    take(scanner, /]/y) !== undefined && name !== undefined && (isQuoted || !/^-?\d+$/.test(name));
  scanner.report(position, "Invalid array index.", {
    expected: "an index of up to 9 digits, such as [0], or [*] for any element",
    ...(isName && { suggestion: scanner.text.slice(start, position) + printedSegment(name) }),
  });
  return undefined;
}

function fieldOf(
  scanner: Scanner,
  position: number,
  name: string,
  path: readonly Segment[],
): Field | undefined {
  if (scanner.allowedFields?.includes(name) === false && NAMES.includes(name)) {
    const fields = scanner.allowedFields.join(", ");
    scanner.report(position, `The field ${name} is not supported here. Available fields: ${fields}.`, {
      expected: fields,
    });
    return undefined;
  }
  if (name === "data") return dataField(scanner, position, path);
  if (name === "ext") return extensionField(scanner, position, path);
  const field = Object.hasOwn(FIELDS, name) ? FIELDS[name] : undefined;
  if (field === undefined) {
    const suggestion = nearest(name, scanner.allowedFields ?? NAMES);
    const fields =
      scanner.allowedFields?.join(", ") ?? `${NAMES.slice(0, -2).join(", ")}, ext.NAME, data.PATH`;
    // Probably a pasted URL.
    const isText =
      scanner.allowedFields?.includes("data") !== false && scanner.text[position + name.length] === ":";
    const hint = isText ? ". To search for text that contains a colon, put it in quotes" : "";
    scanner.report(
      position,
      `Unknown field ${quote(name)}${suggestion === undefined ? `. Available fields: ${fields}${hint}` : ""}.`,
      { expected: fields, ...(suggestion !== undefined && { suggestion }) },
    );
  } else if (path.length > 0) {
    scanner.report(position, `The field ${name} has no subfields.`, { suggestion: name });
    return undefined;
  }
  return field;
}

function dataField(scanner: Scanner, position: number, path: readonly Segment[]): Field | undefined {
  if (path.length > 0 && path.length <= MAX_PATH) return { kind: "data", path };
  if (path.length === 0) {
    scanner.report(position, 'Missing path after "data".', { expected: "a path, such as data.order.amount" });
  } else {
    const metadata = { limit: String(MAX_PATH), actual: String(path.length), unit: "segments" };
    scanner.report(position, `The path has ${path.length} segments; the limit is ${MAX_PATH}.`, metadata);
  }
  return undefined;
}

function extensionField(scanner: Scanner, position: number, path: readonly Segment[]): Field | undefined {
  const [name] = path;
  if (path.length === 1 && typeof name === "string" && /^[a-z0-9]+$/.test(name))
    return { kind: "extension", name };
  const plain = typeof name === "string" ? name.toLowerCase().replaceAll(/[^a-z0-9]/g, "") : "";
  scanner.report(position, "Invalid extension name. Use only lower-case letters a–z and digits.", {
    expected: "ext.NAME, such as ext.tenant",
    ...(path.length === 1 && plain !== "" && { suggestion: `ext.${plain.slice(0, 40)}` }),
  });
  return undefined;
}
