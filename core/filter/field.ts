import { quote } from "../violations.ts";
import { ANY_ELEMENT, MAX_PATH } from "../search/terms.ts";
import { type Scan, take, takeQuoted } from "./scanner.ts";
import { nearest } from "./suggest.ts";
import { type Field, type Segment } from "./tree.ts";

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
  partition: { kind: "position", name: "partition" },
  offset: { kind: "position", name: "offset" },
};
const NAMES = [...Object.keys(FIELDS), "ext", "data"];

/** Reads a field name and its path. Reports an error and returns undefined if the field is invalid. */
export function takeField(scan: Scan): Field | undefined {
  const position = scan.at;
  const name = take(scan, NAME) ?? "";
  const path = takePath(scan);
  return path && fieldOf(scan, position, name, path);
}

/** Like the parser's WORD, but excludes dots. */
const NAME = /(?:[^\s()"'=<>!:,[\]\\&|~.]|&(?!&)|\|(?!\|))+/y;

/** Reads all path segments. Returns undefined if any of them is invalid. */
function takePath(scan: Scan): Segment[] | undefined {
  const path: Segment[] = [];
  let isSound = true;
  for (;;) {
    const position = scan.at;
    const sign = take(scan, /[.[]/y);
    if (sign === undefined) return isSound ? path : undefined;
    const segment = sign === "." ? takeMember(scan, position) : takeIndex(scan, position);
    if (segment === undefined) isSound = false;
    else path.push(segment);
  }
}

function takeMember(scan: Scan, position: number): string | undefined {
  if (/["']/.test(scan.text[scan.at] ?? "")) {
    const { runs } = takeQuoted(scan);
    if (runs.length === 1) return runs[0];
    scan.fault(
      position + 1,
      String.raw`Wildcards are not supported in field names. For a literal asterisk, write \*.`,
    );
    return undefined;
  }
  const name = take(scan, NAME);
  if (name?.includes("*") === false) return name;
  if (name !== undefined)
    scan.fault(position, "Wildcards are not supported in field names. Use [*] to match any array element.");
  else
    scan.fault(position, 'Missing field name after ".".', {
      expected: "a name, quoted if it contains special characters",
    });
  return undefined;
}

function takeIndex(scan: Scan, position: number): Segment | undefined {
  const index = take(scan, /\s*(?:\d{1,9}|\*)\s*\]/y)
    ?.slice(0, -1)
    .trim();
  if (index !== undefined) return index === "*" ? ANY_ELEMENT : Number(index);
  const inside = take(scan, /(?:"[^"]*"|'[^']*'|[^\s()"'=<>!:,[\]&|]*)\]?/y) ?? "";
  const name = /^["']?([^"'\]]+)["']?\]$/.exec(inside)?.[1];
  scan.fault(position, "Invalid array index.", {
    expected: "an index of up to 9 digits, such as [0], or [*] for any element",
    ...(name !== undefined &&
      !/^-?\d+$/.test(name) && { suggestion: /\s/.test(name) ? `."${name}"` : `.${name}` }),
  });
  return undefined;
}

function fieldOf(scan: Scan, position: number, name: string, path: readonly Segment[]): Field | undefined {
  if (scan.only?.includes(name) === false && NAMES.includes(name)) {
    const fields = scan.only.join(", ");
    scan.fault(position, `The field ${name} is not supported here. Available fields: ${fields}.`, {
      expected: fields,
    });
    return undefined;
  }
  if (name === "data") return dataField(scan, position, path);
  if (name === "ext") return extensionField(scan, position, path);
  const field = Object.hasOwn(FIELDS, name) ? FIELDS[name] : undefined;
  if (field === undefined) {
    const near = nearest(name, scan.only ?? NAMES);
    const fields = scan.only?.join(", ") ?? `${NAMES.slice(0, -2).join(", ")}, ext.NAME, data.PATH`;
    // Probably a pasted URL.
    const isText = scan.only === undefined && scan.text[position + name.length] === ":";
    const hint = isText ? ". To search for text that contains a colon, put it in quotes" : "";
    scan.fault(
      position,
      `Unknown field ${quote(name)}${near === undefined ? `. Available fields: ${fields}${hint}` : ""}.`,
      { expected: fields, ...(near !== undefined && { suggestion: near }) },
    );
  } else if (path.length > 0) {
    scan.fault(position, `The field ${name} has no subfields.`, { suggestion: name });
    return undefined;
  }
  return field;
}

function dataField(scan: Scan, position: number, path: readonly Segment[]): Field | undefined {
  if (path.length > 0 && path.length <= MAX_PATH) return { kind: "data", path };
  if (path.length === 0) {
    scan.fault(position, 'Missing path after "data".', { expected: "a path, such as data.order.amount" });
  } else {
    const metadata = { limit: String(MAX_PATH), actual: String(path.length), unit: "segments" };
    scan.fault(position, `The path has ${path.length} segments; the limit is ${MAX_PATH}.`, metadata);
  }
  return undefined;
}

function extensionField(scan: Scan, position: number, path: readonly Segment[]): Field | undefined {
  const [name] = path;
  if (path.length === 1 && typeof name === "string" && /^[a-z0-9]+$/.test(name))
    return { kind: "extension", name };
  const plain = typeof name === "string" ? name.toLowerCase().replaceAll(/[^a-z0-9]/g, "") : "";
  scan.fault(position, "Invalid extension name. Use only lower-case letters a–z and digits.", {
    expected: "ext.NAME, such as ext.tenant",
    ...(path.length === 1 && plain !== "" && { suggestion: `ext.${plain.slice(0, 40)}` }),
  });
  return undefined;
}
