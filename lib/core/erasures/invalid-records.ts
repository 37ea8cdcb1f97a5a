import { type RecordAttributes } from "../dead-letters/attributes.ts";
import { readLeadingMembers } from "../encoding/json.ts";
import { decodeUtf8Lossy, encodeUtf8 } from "../encoding/utf8.ts";
import { type StoredEvent } from "../event.ts";
import { createEvaluator } from "../filter/evaluate.ts";
import { examine, type ExaminedEvent } from "../filter/examine.ts";
import { type Condition, type Filter, type Visible } from "../filter/tree.ts";

/** What can be read of a record that is no valid event, or that the log no longer has. */
export interface InvalidRecord extends Pick<StoredEvent, "position" | "acceptTime"> {
  readonly attributes: Omit<RecordAttributes, "time"> | undefined;
  /** Its value, or the start of it. */
  readonly value: Uint8Array;
}

const MAX_MEMBERS = 1_000;

/** Returns whether such a record matches a filter, or undefined if that depends on what cannot be read. */
export function judgeInvalidRecord(filter: Filter, record: InvalidRecord, now: number): boolean | undefined {
  const text = decodeUtf8Lossy(record.value)
    .replace(/^\ufeff/, "")
    .replaceAll("\0", " ");
  const members = readLeadingMembers(text, MAX_MEMBERS);
  const data = members.find(({ name }) => name === "data");
  const isEnvelope = data !== undefined && members.some(({ name }) => name === "specversion");
  const readings = [
    withPayload(record, "text/plain", text),
    withPayload(record, "application/json", isEnvelope ? text.slice(data.start, data.end) : text),
  ];

  function judgeCondition(condition: Condition | Visible): boolean | undefined {
    const evaluate = createEvaluator(condition);
    const matches = readings.some((reading) => evaluate(reading, now));
    const field = "field" in condition ? condition.field : undefined;
    if (field === undefined || field.kind === "data") return matches || undefined;
    const known: Readonly<Record<string, unknown>> = {
      ...record.attributes,
      ...record.position,
      receive_time: true,
    };
    switch (field.kind) {
      case "string":
      case "time":
      case "position":
        return known[field.name] === undefined ? undefined : matches;
      case "extension":
      case "severity":
      case "tags":
        return undefined;
    }
  }

  function judge(node: Filter): boolean | undefined {
    switch (node.kind) {
      case "and":
      case "or": {
        const [results, decisive] = [node.of.map(judge), node.kind === "or"];
        if (results.includes(decisive)) return decisive;
        return results.includes(undefined) ? undefined : !decisive;
      }
      case "not": {
        const result = judge(node.of);
        return result === undefined ? undefined : !result;
      }
      case "erased":
        return false;
      case "visible":
      case "compare":
      case "glob":
      case "numeric":
      case "present":
      case "text":
        return judgeCondition(node);
    }
  }

  return judge(filter);
}

function withPayload(record: InvalidRecord, datacontenttype: string, payload: string): ExaminedEvent {
  const { id = "", source = "", type = "", subject } = record.attributes ?? {};
  const data = { bytes: encodeUtf8(payload), protoType: undefined };
  const absent = { time: undefined, dataschema: undefined, extensions: new Map<string, string>() };
  const event = { ...absent, id, source, type, subject, datacontenttype, data };
  return examine({ ...record, event, principal: "", traceParent: undefined, traceState: undefined });
}
