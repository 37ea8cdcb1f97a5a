import type { DescField, DescMessage, DescOneof } from "@bufbuild/protobuf";
import { nearest, simplified } from "../../lib/core/filter/suggest.ts";
import { isTime } from "./times.ts";

type Members = Record<string, unknown> | undefined;

/** An object in a request: a message, or the `{ case, value }` of a oneof. */
export interface Place<Schema = DescMessage | DescOneof> {
  readonly schema: Schema;
  readonly value: unknown;
  readonly path: string;
  /** The message that contains it. */
  readonly parent?: Place<DescMessage> | undefined;
}

/** A key that the caller may have meant. */
interface Candidate {
  readonly name: string;
  /** Where it goes, such as `request.subscription.filter`. */
  readonly path: string;
}

/** The path of the known key that an unknown one resembles, in the same object or one level deeper or higher. */
export function findMeant(place: Place, key: string): string | undefined {
  const candidates = [
    ...candidatesIn(place),
    ...candidatesIn(place, true),
    ...(place.parent ? candidatesIn(place.parent) : []),
  ];
  const names = candidates.map(({ name }) => singular(name));
  const match = nearest(singular(key), names);
  return match === undefined ? undefined : candidates[names.indexOf(match)]!.path;
}

/** Ignores case, separators and the plural in -ies. Any other plural is near enough to count as a typo. */
function singular(name: string): string {
  return simplified(name).replace(/ies$/, "y");
}

/** The keys of a place. With `isDeep`, also those of the messages in it. */
function candidatesIn({ schema, value, path }: Place, isDeep = false): Candidate[] {
  const members = value as Members;
  const inside = ({ fieldKind, message }: DescField, key: string): Candidate[] =>
    isDeep && fieldKind === "message" && !isTime(message!)
      ? candidatesIn({ schema: message!, value: members?.[key], path: `${path}.${key}` })
      : [];
  if (schema.kind === "oneof") {
    const selected = members?.["case"];
    return schema.fields.flatMap((field) => [
      { name: field.localName, path: `${path} = { case: "${field.localName}", value }` },
      ...(!selected || selected === field.localName ? inside(field, "value") : []),
    ]);
  }
  return schema.members.flatMap((member) => {
    const name = member.localName;
    const child = { value: members?.[name], path: `${path}.${name}` };
    return [
      { name, path: child.path },
      ...(member.kind === "oneof"
        ? candidatesIn({ ...child, schema: member }, isDeep)
        : inside(member, name)),
    ];
  });
}
