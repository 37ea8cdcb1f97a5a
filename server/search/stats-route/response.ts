// A request with by=day, by=data.route, sum=data.bytes and tz=Europe/Berlin gets this document:
//
//   {"rows":[
//   {"time":"2026-11-30T00:00:00+01:00","day":"2026-11-30","data.route":"/a","count":2,"sum":10.5,…}
//   ],"complete":true,"count":2,"sum":10.5,…}
//
// The rows come first, because AggregateEvents sends the first groups of a large result before its totals.

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { timestampDate } from "@bufbuild/protobuf/wkt";
import { DEFAULT_PERCENTILES, MEASURES, percentileName, TIME_UNITS } from "#core/aggregate/names.ts";
import { isJsonMediaType } from "#core/cloudevents/media-type.ts";
import { isJsonValue } from "#core/encoding/json.ts";
import { type Event } from "#gen/weir/v1/event_pb.ts";
import {
  type AggregateEventsRequest,
  AggregateEventsResponseSchema,
  type AggregateGroup,
  type AggregateResult,
} from "#gen/weir/v1/search_pb.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";

/** A member of an object, whose value is already JSON. A decimal then keeps every digit. */
type Member = readonly [name: string, json: string];

/** Converts the messages of AggregateEvents to the parts of one JSON document. It yields nothing before the first groups. */
export async function* toStatsJson(
  request: AggregateEventsRequest,
  messages: AsyncIterable<MessageInitShape<typeof AggregateEventsResponseSchema>>,
  signal: AbortSignal,
): AsyncGenerator<string, void> {
  const toRow = createRowFormat(request);
  let part = '{"rows":[';
  let separator = "\n";
  for await (const each of messages) {
    const { message } = create(AggregateEventsResponseSchema, each);
    if (message.case !== "chunk" && message.case !== "result") continue;
    await forEachInTurns(message.value.groups, signal, (group) => {
      part += separator + toRow(group);
      separator = ",\n";
    });
    if (message.case === "result") part += `\n],${joinMembers(summaryOf(message.value, request))}}\n`;
    yield part;
    part = "";
  }
}

function createRowFormat(request: AggregateEventsRequest): (group: AggregateGroup) => string {
  const { groupBy } = request;
  const shortestPeriod = TIME_UNITS.map((unit) => groupBy.indexOf(unit)).find((level) => level >= 0);
  const starts = new Map<string, string>();
  const startOf = (key: string): string => startOfPeriod(key, request.timeZone || "UTC");
  return (group) => {
    const key = group.key.map(({ kind }) => (kind.case === "stringValue" ? kind.value : null));
    const members = new Map<string, string>();
    if (shortestPeriod !== undefined)
      members.set("time", JSON.stringify(starts.getOrInsertComputed(key[shortestPeriod]!, startOf)));
    for (const [level, name] of groupBy.entries()) members.set(name, JSON.stringify(key[level]));
    for (const [name, json] of totalsOf(group, request)) members.set(name, json);
    if (group.latest) members.set("latest", toLatest(group.latest));
    return `{${joinMembers([...members])}}`;
  };
}

/** The key of a period of up to an hour is already its start. A longer period's key is a date or a month. */
function startOfPeriod(key: string, timeZone: string): string {
  if (key.includes("T")) return key;
  const date = Temporal.PlainDate.from(key.length === "2026-11".length ? `${key}-01` : key);
  return date.toZonedDateTime(timeZone).toString({ timeZoneName: "never" }).replace("+00:00", "Z");
}

/** A requested value is null if there is no number, so that all rows have the same members. */
function totalsOf(totals: AggregateGroup | AggregateResult, request: AggregateEventsRequest): Member[] {
  const members: Member[] = [["count", String(totals.count)]];
  for (const name of MEASURES) if (request[name] !== undefined) members.push([name, totals[name] ?? "null"]);
  if (request.percentileOf !== undefined) {
    const ranks = request.percentiles.length > 0 ? request.percentiles : DEFAULT_PERCENTILES;
    for (const name of ranks.map(percentileName)) members.push([name, totals.percentiles[name] ?? "null"]);
  }
  for (const name of ["distinct", "missing", "notNumbers", "erased"] as const)
    if (totals[name] !== undefined) members.push([name, String(totals[name])]);
  return members;
}

function summaryOf(result: AggregateResult, request: AggregateEventsRequest): Member[] {
  const { groupCount, percentileError, storingBehind, mayBeLost, keptSince, timeZone } = result;
  const others = {
    groupCount,
    percentileError,
    possiblyErased: Number(result.possiblyErased),
    storingBehind,
    mayBeLost,
    deadLetters: result.deadLetters,
    ...(keptSince && { keptSince: timestampDate(keptSince) }),
    ...(timeZone !== "" && { timeZone }),
  };
  return [...toMembers({ complete: result.complete }), ...totalsOf(result, request), ...toMembers(others)];
}

function toLatest(event: Event): string {
  const { name, timeText, receiveTime, cloudEvent } = event;
  const time = timeText || timestampDate(receiveTime!);
  return `{${joinMembers([...toMembers({ name, type: cloudEvent!.type, time }), ...payloadOf(event)])}}`;
}

function payloadOf({ cloudEvent }: Event): Member[] {
  const { data, attributes } = cloudEvent!;
  if (data.case === undefined) return [];
  if (data.case !== "textData")
    return toMembers({ dataBase64: (data.case === "protoData" ? data.value.value : data.value).toBase64() });
  const declared = attributes["datacontenttype"]?.attr;
  const mayBeJson = declared?.case !== "ceString" || isJsonMediaType(declared.value);
  const json = data.value.trim();
  return mayBeJson && isJsonValue(json) ? [["data", json]] : toMembers({ dataText: data.value });
}

function toMembers(values: object): Member[] {
  return Object.entries(values).map(([name, value]) => [name, JSON.stringify(value)]);
}

function joinMembers(members: readonly Member[]): string {
  return members.map(([name, json]) => `${JSON.stringify(name)}:${json}`).join(",");
}
