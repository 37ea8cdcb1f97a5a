import { type Schema } from "#core/openapi.ts";
import { COMPUTED_DEFAULT, OMITTED_HERE } from "../omitted-rules.ts";
import { FIELDS, type ProtobufField, protobufFieldsOf, withoutEncoding } from "../protobuf-fields.ts";
import { keywordsOf } from "./document.ts";
import { type Finding, finding } from "./finding.ts";
import { formatPath, type Path } from "./path.ts";

/** Compares an old subschema with a new one. */
export type Compare = (was: unknown, is: unknown, path: Path) => readonly Finding[];

interface Field {
  readonly name: string;
  readonly path: Path;
  readonly schema: Schema | boolean;
  readonly isRequired: boolean;
  readonly proto: ProtobufField | undefined;
}

/** Compares the members of two objects: those that they name, and the others. */
export function* compareFields(was: Schema, is: Schema, path: Path, compare: Compare): Generator<Finding> {
  const [before, after] = [fieldsOf(was, path), fieldsOf(is, path)];
  const removed = [...before.values()].filter(({ name }) => !after.has(name));
  const added = new Set([...after.values()].filter(({ name }) => !before.has(name)));
  // Without field numbers, only one field that takes the place of another of its type looks like a rename.
  const isRename = (old: Field, next: Field): boolean =>
    old.proto !== undefined
      ? old.proto.number === next.proto?.number
      : removed.length === 1 && added.size === 1 && compare(old.schema, next.schema, old.path).length === 0;
  /** The other members of a field's oneof that both schemas have. */
  const rivalsOf = ({ name, proto }: Field, schema: Schema): string =>
    protobufFieldsOf(schema)
      .filter(({ oneof }) => oneof !== undefined && oneof === proto?.oneof)
      .map(({ jsonName }) => jsonName)
      .filter((other) => other !== name && before.has(other) && after.has(other))
      .toSorted()
      .join();

  for (const old of before.values()) {
    const next = after.get(old.name) ?? [...added].find((each) => isRename(old, each));
    if (next === undefined) yield describeRemoval(old);
    else if (added.delete(next)) yield describeRename(old, next);
    else {
      yield* compareField(old, next, compare);
      if (rivalsOf(old, was) !== rivalsOf(next, is))
        yield finding(
          "ONEOF_CHANGED",
          old.path,
          "It shares a oneof with other fields than before. Readers reject an event that has two members of a oneof.",
        );
      else if (old.proto?.oneof !== next.proto?.oneof)
        yield finding(
          "ONEOF_RENAMED",
          old.path,
          "It enters or leaves a oneof by itself, or its oneof is renamed. The JSON stays the same.",
        );
    }
  }
  for (const field of after.values())
    if (isAmbiguous(field.name, is) && !(before.has(field.name) && isAmbiguous(field.name, was)))
      yield finding(
        "NAME_CONFLICT",
        field.path,
        "It is the JSON name of one field, and the .proto name of another. New readers reject or misread events.",
      );
  for (const field of added) {
    if (field.isRequired)
      yield finding(
        "NOW_REQUIRED",
        field.path,
        "It is new and required. New readers reject stored events without it.",
      );
    if (rivalsOf(field, is) !== "")
      yield finding(
        "ONEOF_EXTENDED",
        field.path,
        "It is new in its oneof. Deployed readers see that oneof as not set.",
      );
    if (othersOf(was) === false)
      yield finding("WIDENED", field.path, "It is new, and deployed readers reject unknown fields.");
    else if (othersOf(was) !== true) yield* compare(othersOf(was), field.schema, field.path);
    if ("patternProperties" in was)
      yield finding("NOT_COMPARED", field.path, "It is new, and patternProperties may apply to it.");
  }

  const [others, nextOthers] = [othersOf(was), othersOf(is)];
  // Validators treat these alike, but a Struct or z.looseObject keeps the members that a message or z.object drops.
  const dropsOthers = others === true && "additionalProperties" in was && !("additionalProperties" in is);
  if (dropsOthers || FIELDS in was !== FIELDS in is)
    yield finding(
      "NOT_COMPARED",
      path,
      "Readers with one schema may drop members that those with the other keep.",
    );
  if (others === nextOthers) return;
  if (nextOthers === false)
    yield finding("NARROWED", path, "New readers reject stored events with unknown fields.");
  else if (others === false)
    yield finding("WIDENED", path, "It allows unknown fields, which deployed readers reject.");
  else yield* compare(others, nextOthers, [...path, "value"]);
}

function isAmbiguous(member: string, message: Schema): boolean {
  return protobufFieldsOf(message).some(({ name, jsonName }) => name === member && jsonName !== member);
}

function fieldsOf(object: Schema, path: Path): ReadonlyMap<string, Field> {
  const properties = new Map(Object.entries(object.properties ?? {}));
  const protos = new Map(protobufFieldsOf(object).map((each) => [each.jsonName, each]));
  const required = new Set(object.required);
  return new Map(
    [...properties.keys(), ...required].map((name) => {
      const proto = protos.get(name);
      const names = [...new Set([name, proto?.name ?? name])];
      const isRequired = required.has(name) || proto?.presence === "required";
      return [
        name,
        { name, path: [...path, names], schema: properties.get(name) ?? othersOf(object), isRequired, proto },
      ];
    }),
  );
}

/** The schema of the members that an object does not name. */
function othersOf(object: Schema): Schema | boolean {
  const others = (object.additionalProperties ?? object["unevaluatedProperties"] ?? true) as Schema | boolean;
  return typeof others === "object" && keywordsOf(others).length === 0 ? true : others;
}

function hasDefault({ proto, schema }: Field): boolean {
  const { default: value, [OMITTED_HERE]: rules } = schema as Schema;
  return proto?.presence === "implicit" || value !== undefined || [rules].flat().includes(COMPUTED_DEFAULT);
}

/** What readers do with events that lack a field, as the predicate of a sentence. */
function effectOfMissing(field: Field, events: string): string {
  if (field.isRequired) return `reject ${events}`;
  return hasDefault(field) ? `get its default value from ${events}` : `find no value in ${events}`;
}

function describeRemoval(field: Field): Finding {
  const isDeprecated = (field.proto?.deprecated ?? (field.schema as Schema)["deprecated"]) === true;
  const isPrepared = isDeprecated && !field.isRequired && !hasDefault(field);
  const strict = field.proto
    ? " New strict readers reject a stored event that has it and lacks a field without presence."
    : "";
  const message = `It is removed. Deployed readers ${effectOfMissing(field, "new events")}.${strict}`;
  return finding(isPrepared ? "DEPRECATED_FIELD_REMOVED" : "FIELD_REMOVED", field.path, message);
}

function describeRename(old: Field, next: Field): Finding {
  const change = `It ${old.proto ? "is" : "seems to be"} renamed to ${formatPath(next.path)}.`;
  const effects = [
    next.name === old.proto?.name
      ? "Deployed Protobuf readers accept that name, but filters and other readers do not."
      : `Deployed readers ${effectOfMissing(old, "new events")}.`,
    ...(old.name === next.proto?.name ? [] : [`New readers ${effectOfMissing(next, "stored events")}.`]),
  ];
  return finding("FIELD_RENAMED", old.path, [change, ...effects].join(" "));
}

function* compareField(old: Field, next: Field, compare: Compare): Generator<Finding> {
  const { path, proto: was } = old;
  const is = next.proto;
  if (next.isRequired && !old.isRequired)
    yield finding("NOW_REQUIRED", path, "It is now required. New readers reject stored events without it.");
  if (old.isRequired && !next.isRequired)
    yield finding(
      "NO_LONGER_REQUIRED",
      path,
      "It is no longer required. Deployed readers reject new events without it.",
    );
  if (was && is && typeNameOf(was, withoutEncoding) !== typeNameOf(is, withoutEncoding)) {
    yield describeNewType(path, typeNameOf(was), typeNameOf(is));
    return;
  }
  const found = compare(old.schema, next.schema, path);
  // An enum's first value is the default only of a single field that has none of its own.
  const usesFirst = ({ isRequired, proto, schema }: Field): boolean =>
    !isRequired &&
    proto?.default === undefined &&
    proto?.oneof === undefined &&
    (schema as Schema).type === undefined;
  const ignoresFirst = was?.type === "enum" && !usesFirst(old) && !usesFirst(next);
  yield* ignoresFirst ? found.filter(({ code }) => code !== "DEFAULT_CHANGED") : found;
  if (was === undefined || is === undefined) return;
  if (was.name !== is.name) {
    const lost = was.name === was.jsonName ? is.name : was.name;
    const message = `The field ${was.name} is renamed to ${is.name}, and keeps its JSON name. Only one of the two schemas reads this spelling.`;
    yield finding("PROTO_NAME_CHANGED", [...path.slice(0, -1), [lost]], message);
  }
  if (was.number !== is.number || typeNameOf(was) !== typeNameOf(is))
    yield finding(
      "BINARY_CHANGED",
      path,
      "Its number or encoding changes. The JSON stays the same, but binary messages are misread.",
    );
  if (was.default !== is.default) yield describeNewDefault(path);
  if (was.presence === "implicit" && is.presence === "explicit")
    yield finding(
      "PRESENCE_ADDED",
      path,
      "It can now be left out. Deployed readers then get its default value.",
    );
  if (was.presence === "explicit" && is.presence === "implicit")
    yield finding(
      "PRESENCE_REMOVED",
      path,
      "It is no longer optional. New readers get its default value from stored events without it, and strict ones reject those that also have an unknown member.",
    );
}

function typeNameOf({ type, mapKey }: ProtobufField, spell = (name: string): string => name): string {
  return mapKey === undefined ? spell(type) : `map<${spell(mapKey)}, ${spell(type)}>`;
}

/** The finding for a value whose type changes. */
export function describeNewType(path: Path, was: string, is: string): Finding {
  return finding(
    "TYPE_CHANGED",
    path,
    `Its type changes from ${was} to ${is}. Readers with one schema can reject or misread events of the other.`,
  );
}

/** The finding for a field whose default changes. */
export function describeNewDefault(path: Path): Finding {
  return finding(
    "DEFAULT_CHANGED",
    path,
    "Its default changes. Deployed and new readers get different values from an event without it.",
  );
}
