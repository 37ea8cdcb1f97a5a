import { type Path } from "./path.ts";

/** A difference between two schemas that matters to readers, or may. */
export interface Finding {
  /** "unknown" means that the schemas differ in a way whose effect could not be determined. */
  readonly severity: "breaking" | "unknown" | "warning";
  readonly code: Code;
  readonly path: Path;
  /** The values that it is about, if it is not about all values at the path. */
  readonly values?: readonly unknown[];
  /** What has changed, and what readers make of it. */
  readonly message: string;
  /** The safe way to make the change. */
  readonly remedy: string;
}

/** The kind of a finding. */
type Code =
  | "FIELD_REMOVED"
  | "DEPRECATED_FIELD_REMOVED"
  | "FIELD_RENAMED"
  | "PROTO_NAME_CHANGED"
  | "NAME_CONFLICT"
  | "TYPE_CHANGED"
  | "NOW_REQUIRED"
  | "NO_LONGER_REQUIRED"
  | "PRESENCE_ADDED"
  | "PRESENCE_REMOVED"
  | "DEFAULT_CHANGED"
  | "VALUE_ADDED"
  | "VALUE_REMOVED"
  | "VALUE_RENAMED"
  | "ONEOF_EXTENDED"
  | "ONEOF_RENAMED"
  | "ONEOF_CHANGED"
  | "NARROWED"
  | "WIDENED"
  | "BINARY_CHANGED"
  | "NOT_COMPARED";

const READERS_FIRST = "Deploy every reader with the new schema before any producer relies on it.";
const ADD_FIRST = "Add a new optional field, write both, and remove the old one when nothing reads it.";
const PRODUCERS_FIRST =
  "Change the producers first, and the schema once the older events are no longer read.";

const KINDS: Readonly<Record<Code, readonly [Finding["severity"], remedy: string]>> = {
  FIELD_REMOVED: ["breaking", "Make it optional and deprecated first, and remove it when nothing reads it."],
  DEPRECATED_FIELD_REMOVED: ["warning", "Check that no reader, filter or template still needs it."],
  FIELD_RENAMED: ["breaking", ADD_FIRST],
  PROTO_NAME_CHANGED: ["warning", "Keep the name if any producer writes the names of the .proto file."],
  NAME_CONFLICT: ["breaking", "Give each field names that no other field has."],
  TYPE_CHANGED: ["breaking", ADD_FIRST],
  NOW_REQUIRED: ["breaking", "Keep it optional until every event that can still be read has it."],
  NO_LONGER_REQUIRED: ["breaking", READERS_FIRST],
  PRESENCE_ADDED: [
    "warning",
    "Keep setting it until every reader has the new schema. Strict readers must deploy first.",
  ],
  PRESENCE_REMOVED: ["warning", "Keep it optional until every event that can still be read has it."],
  DEFAULT_CHANGED: ["breaking", "Keep the default, and let producers write the value."],
  VALUE_ADDED: [
    "warning",
    "Readers that validate, as with Protobuf or zod, must deploy first, before any producer writes it.",
  ],
  VALUE_REMOVED: ["breaking", "Stop writing it, but keep it in the schema while stored events have it."],
  VALUE_RENAMED: ["breaking", "Keep it first among the aliases of its number."],
  ONEOF_EXTENDED: ["warning", READERS_FIRST],
  ONEOF_RENAMED: ["warning", "Update the code that reads it, because the generated message changes."],
  ONEOF_CHANGED: ["breaking", ADD_FIRST],
  NARROWED: ["breaking", PRODUCERS_FIRST],
  WIDENED: ["breaking", READERS_FIRST],
  BINARY_CHANGED: ["warning", "Undo it if any producer sends binary messages, or enum values as numbers."],
  NOT_COMPARED: [
    "unknown",
    "Review the change, and push it to accept it. To try it on stored events, run the subcommand `check` on the same files.",
  ],
};

/** Makes a finding with the severity and remedy of its kind. */
export function finding(code: Code, path: Path, message: string): Finding {
  const [severity, remedy] = KINDS[code];
  return { severity, code, path, message, remedy };
}
