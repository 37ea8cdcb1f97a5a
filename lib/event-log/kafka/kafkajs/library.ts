import { createRequire } from "node:module";

import type { Batch, Kafka } from "kafkajs";

import { createAbortedFilter } from "../aborted-transactions.ts";
import { type OutgoingHeader } from "../../log.ts";
import { addCodecs } from "./codecs.ts";
import { type CoordinatorFinder, keepGroupDenials } from "./coordinator.ts";
import { adaptFetchSize, type FetchingBroker } from "./fetch-size.ts";
import { tolerateHungBrokers } from "./hung-brokers.ts";
import { ignoreOtherTopics } from "./other-topics.ts";
import { exposeGroupClient, type GroupClient } from "./supervise.ts";

const VERSION = "2.2.4";
const PATCHED = Symbol.for("weir.kafkajs.patched");
const require = createRequire(import.meta.url);

/**
 * kafkajs 2.2.4 with the patches below, each of which fixes a defect that its public API cannot work around. The
 * patches must be applied before kafkajs loads, so import it only from here. For its types use `import type`, because
 * `import { type … }` loads the module.
 */
export const kafkajs: typeof import("kafkajs") = loadPatched();

function loadPatched(): typeof import("kafkajs") {
  const { version } = require("kafkajs/package.json") as { version: string };
  if (version !== VERSION) {
    throw new Error(
      `lib/event-log/kafka/kafkajs/library.ts patches kafkajs ${VERSION} but found ${version}. Check every patch against that version.`,
    );
  }
  const queue = load<PatchedClass<RequestQueue>>("network/requestQueue/index.js");
  if (!queue[PATCHED]) {
    if (require.cache[require.resolve("kafkajs")]) {
      throw new Error(
        "kafkajs was loaded before lib/event-log/kafka/kafkajs/library.ts. Import it only from that file.",
      );
    }
    queue.prototype.scheduleCheckPendingRequests = scheduleCheckPendingRequests;
    replace("protocol/recordBatch/record/v0/index.js", encodeRecord);
    replace("protocol/recordBatch/record/v0/decoder.js", decodeRecord);
    decodeBatchesOfAnyLength();
    replace("consumer/filterAbortedMessages.js", filterAborted);
    keepProduceErrors();
    keepCreateTopicReasons();
    keepOffsetOutOfRange();
    deliverFilteredBatches();
    adaptFetchSize(load<PatchedClass<FetchingBroker>>("broker/index.js").prototype);
    keepGroupDenials(load<PatchedClass<CoordinatorFinder>>("cluster/index.js").prototype);
    exposeGroupClient(load<PatchedClass<GroupClient>>("consumer/consumerGroup.js").prototype);
    tolerateHungBrokers(load);
    ignoreOtherTopics(load("protocol/requests/metadata/index.js"));
    queue[PATCHED] = true;
  }
  const library = require("kafkajs") as typeof import("kafkajs");
  addCodecs(library);
  return library;
}

/** The internal kafkajs cluster. The public API can only read a partition as a group member. */
export interface Cluster {
  readonly brokerPool: { findConnectedBroker(): Promise<Pick<Broker, "metadata">> };
  connect(): Promise<void>;
  addTargetTopic(topic: string): Promise<void>;
  refreshMetadata(): Promise<void>;
  /** Groups the partitions by their leader's node id. */
  findLeaderForPartitions(
    topic: string,
    partitions: readonly number[],
  ): Readonly<Record<string, readonly number[]>>;
  findBroker(by: { readonly nodeId: string }): Promise<Broker>;
  findControllerBroker(): Promise<Broker>;
  /** The broker that coordinates a group. */
  findGroupCoordinator(of: { readonly groupId: string }): Promise<Broker>;
  findTopicPartitionMetadata(topic: string): readonly PartitionMetadata[];
}

/** A connection to one broker. */
export interface Broker {
  metadata(topics: readonly string[]): Promise<{
    readonly brokers: readonly { readonly nodeId: number }[];
    readonly topicMetadata: readonly { readonly partitionMetadata: readonly PartitionMetadata[] }[];
  }>;
  fetch(request: unknown): Promise<FetchResponse>;
  listOffsets(request: unknown): Promise<ListedOffsets>;
  describeGroups(request: { readonly groupIds: readonly string[] }): Promise<DescribedGroups>;
  offsetCommit(request: unknown): Promise<unknown>;
  /** The supported versions by API key, or null until connected. */
  readonly versions: Readonly<Record<number, { readonly maxVersion: number }>> | null;
  readonly connectionPool: { send<T>(request: ProtocolRequest<T>): Promise<T> };
}

interface PartitionMetadata {
  readonly partitionId: number;
  readonly leader: number;
  readonly replicas: readonly number[];
}

interface ListedOffsets {
  readonly responses: readonly {
    readonly partitions: readonly { readonly partition: number; readonly offset: string }[];
  }[];
}

interface DescribedGroups {
  readonly groups: readonly {
    readonly members: readonly {
      readonly memberId: string;
      readonly clientId: string;
      readonly clientHost: string;
    }[];
  }[];
}

/** A request that kafkajs does not implement. */
export interface ProtocolRequest<T> {
  readonly request: {
    readonly apiKey: number;
    readonly apiName: string;
    readonly apiVersion: number;
    /** Encodes the bytes that follow request header v1. */
    encode(): Promise<Frame>;
  };
  readonly response: {
    /** Decodes the bytes that follow the correlation id. */
    decode(payload: Buffer): Promise<T>;
    parse(response: T): Promise<T>;
  };
}

/** Bytes in the form that kafkajs sends. */
export interface Frame {
  readonly buffer: Buffer;
}

/** Wraps bytes in a {@link Frame}. */
export function framed(bytes: Buffer): Frame {
  const EncoderClass =
    load<new (size: number) => { writeBuffer(bytes: Buffer): Frame }>("protocol/encoder.js");
  return new EncoderClass(bytes.length).writeBuffer(bytes);
}

interface FetchResponse {
  readonly clientSideThrottleTime?: number;
  readonly responses: readonly { readonly partitions: readonly unknown[] }[];
}

/** Creates the same kind of cluster connection that kafkajs consumers use. */
export function createCluster(kafka: Kafka): Cluster {
  const create = Object.getOwnPropertySymbols(kafka).find(
    ({ description }) => description === "private:Kafka:createCluster",
  )!;
  const clusters = kafka as unknown as Readonly<Record<symbol, (options: object) => Cluster>>;
  return clusters[create]!({ metadataMaxAge: 300_000, allowAutoTopicCreation: false });
}

/** Wraps one partition of a Fetch response in a kafkajs batch, which applies the consumer's record filtering. */
export function toBatch(topic: string, fetchedOffset: string, partition: unknown): Batch {
  const BatchClass =
    load<new (topic: string, fetchedOffset: string, partition: unknown) => Batch>("consumer/batch.js");
  return new BatchClass(topic, fetchedOffset, partition);
}

type PatchedClass<T> = { prototype: T; [PATCHED]?: boolean };

function load<T>(path: string): T {
  return require(`kafkajs/src/${path}`) as T;
}

/** Modules that have already required this one keep the original. */
function replace(path: string, exports: unknown): void {
  load(path);
  require.cache[require.resolve(`kafkajs/src/${path}`)]!.exports = exports;
}

interface RequestQueue {
  pending: readonly unknown[];
  throttledUntil: number;
  throttleCheckTimeoutId: NodeJS.Timeout | null;
  checkPendingRequests(): void;
  scheduleCheckPendingRequests(): void;
}

/**
 * Upstream keeps an idle 1 ms timer running on every connection (kafkajs #1556, #1704) and sets negative delays
 * (#1751).
 */
function scheduleCheckPendingRequests(this: RequestQueue): void {
  if (this.pending.length === 0 || this.throttleCheckTimeoutId !== null) return;
  const throttled = this.throttledUntil - Date.now();
  this.throttleCheckTimeoutId = setTimeout(
    () => {
      this.throttleCheckTimeoutId = null;
      this.checkPendingRequests();
    },
    throttled > 0 ? throttled : 10,
  );
}

interface Encoder {
  writeInt8(value: number): Encoder;
  writeVarInt(value: number): Encoder;
  writeVarLong(value: number): Encoder;
  writeVarIntBytes(value: Buffer | null): Encoder;
  writeVarIntString(value: string): Encoder;
  writeEncoder(value: Encoder): Encoder;
  size(): number;
}

interface EncodableRecord {
  readonly offsetDelta: number;
  readonly timestampDelta: number;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly OutgoingHeader[];
}

/**
 * Takes headers as a list. Upstream takes an object, so it throws on a null value and loses the order of repeated
 * names. It also writes a plain Uint8Array as decimal text. (Kafka protocol guide, Record.)
 */
function encodeRecord(record: EncodableRecord): Encoder {
  const EncoderClass = load<new (size: number) => Encoder>("protocol/encoder.js");
  const body = new EncoderClass((record.key?.length ?? 0) + (record.value?.length ?? 0) + 512);
  body.writeInt8(0).writeVarLong(record.timestampDelta).writeVarInt(record.offsetDelta);
  body.writeVarIntBytes(toBuffer(record.key)).writeVarIntBytes(toBuffer(record.value));
  body.writeVarInt(record.headers.length);
  for (const [name, value] of record.headers) body.writeVarIntString(name).writeVarIntBytes(toBuffer(value));
  return new EncoderClass(body.size() + 5).writeVarInt(body.size()).writeEncoder(body);
}

function toBuffer(bytes: Uint8Array | string | null): Buffer | null {
  if (typeof bytes === "string") return Buffer.from(bytes);
  return bytes === null ? null : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

interface Decoder {
  readInt8(): number;
  readVarInt(): number;
  readVarLong(): { toString(): string };
  readVarIntBytes(): Buffer | null;
  readVarIntString(): string;
}

interface BatchContext {
  readonly firstOffset: string;
  readonly firstTimestamp: string;
  readonly maxTimestamp: string;
  readonly timestampType: number;
  readonly isControlBatch: boolean;
  readonly producerId: string;
  readonly inTransaction: boolean;
}

const LOG_APPEND_TIME = 1;

/** Returns headers as a list. Upstream loses the order of repeated names and corrupts a header named "constructor". */
function decodeRecord(decoder: Decoder, batchContext: BatchContext): unknown {
  const attributes = decoder.readInt8();
  const timestampDelta = BigInt(decoder.readVarLong().toString());
  const offset = String(BigInt(batchContext.firstOffset) + BigInt(decoder.readVarInt()));
  const key = decoder.readVarIntBytes();
  const value = decoder.readVarIntBytes();
  const headers = Array.from({ length: Math.max(0, decoder.readVarInt()) }, () => [
    decoder.readVarIntString(),
    decoder.readVarIntBytes(),
  ]);
  const timestamp =
    batchContext.timestampType === LOG_APPEND_TIME
      ? batchContext.maxTimestamp
      : String(BigInt(batchContext.firstTimestamp) + timestampDelta);
  const isControlRecord = batchContext.isControlBatch;
  return { attributes, timestamp, offset, key, value, headers, isControlRecord, batchContext };
}

interface DecodedBatch extends BatchContext {
  readonly lastOffsetDelta: number;
  readonly records: readonly unknown[];
}

/**
 * Upstream spreads a batch's records into function arguments, which throws above about 126,000 records and would block
 * the partition forever. This patch wraps each batch's records in one array and flattens them afterwards.
 */
function decodeBatchesOfAnyLength(): void {
  const batch = "protocol/recordBatch/v0/decoder.js";
  const decodeBatch = load<(decoder: unknown) => Promise<DecodedBatch>>(batch);
  replace(batch, async (decoder: unknown) => {
    const decoded = await decodeBatch(decoder);
    return { records: [decoded.records.length > 0 ? decoded.records : [placeholderFor(decoded)]] };
  });
  const fetched = "protocol/requests/fetch/v4/decodeMessages.js";
  const decodeFetched = load<(decoder: unknown) => Promise<readonly unknown[]>>(fetched);
  replace(fetched, async (decoder: unknown) => (await decodeFetched(decoder)).flat());
}

/**
 * A placeholder for a batch emptied by compaction. Upstream drops such a batch, so a reader could never get past it.
 */
function placeholderFor(batch: DecodedBatch): DecodedRecord {
  const offset = String(BigInt(batch.firstOffset) + BigInt(batch.lastOffsetDelta));
  return { offset, key: null, isControlRecord: true, batchContext: batch };
}

interface DecodedRecord {
  readonly offset: string;
  readonly key: Buffer | null;
  readonly isControlRecord: boolean;
  readonly batchContext: BatchContext;
}

interface FetchedRecords {
  readonly messages: readonly DecodedRecord[];
  readonly abortedTransactions: readonly { readonly producerId: string; readonly firstOffset: string }[];
}

/**
 * Upstream assumes that aborted transactions are sorted by first offset and never overlap, and delivers aborted records
 * if they do. It also mistakes an ordinary record for a marker if its key looks like one.
 */
function filterAborted({ messages, abortedTransactions }: FetchedRecords): readonly DecodedRecord[] {
  if (abortedTransactions.length === 0) return messages;
  const isAborted = createAbortedFilter(
    abortedTransactions.map(({ producerId, firstOffset }) => ({
      producerId: BigInt(producerId),
      firstOffset: BigInt(firstOffset),
    })),
  );
  return messages.filter(({ offset, key, isControlRecord, batchContext }) => {
    const marker = isControlRecord ? key : undefined;
    const entry = { producerId: BigInt(batchContext.producerId), offset: BigInt(offset), marker };
    return !(isAborted(entry) && batchContext.inTransaction);
  });
}

/**
 * Upstream throws the first partition's error and discards the other results, although some of those partitions were
 * written. With this patch `sendBatch` returns each partition's `errorCode`.
 */
function keepProduceErrors(): void {
  for (const version of [3, 4, 5, 6, 7]) {
    const response = load<{ parse(data: unknown): Promise<unknown> }>(
      `protocol/requests/produce/v${version}/response.js`,
    );
    response.parse = (data) => Promise.resolve(data);
  }
}

interface CreatedTopics {
  readonly topicErrors: readonly { readonly errorMessage: string | null }[];
}

/** Upstream reports only the generic text of the error code, and drops the broker's reason. */
function keepCreateTopicReasons(): void {
  for (const version of [2, 3]) {
    const response = load<{ parse: (data: CreatedTopics) => Promise<unknown> }>(
      `protocol/requests/createTopics/v${version}/response.js`,
    );
    const { parse } = response;
    response.parse = (data) =>
      parse(data).catch((error: Error) => {
        throw Object.assign(error, { serverErrorMessage: data.topicErrors[0]?.errorMessage });
      });
  }
}

interface ConsumerGroup {
  hasSeekOffset(partition: unknown): boolean;
  recoverFromOffsetOutOfRange(error: Error): Promise<void>;
}

/**
 * Upstream commits "latest" or "earliest" for the group and continues from there, silently losing records. With this
 * patch the consumer fails, unless a pending seek is about to correct the offset.
 */
function keepOffsetOutOfRange(): void {
  const group = load<{ prototype: ConsumerGroup }>("consumer/consumerGroup.js");
  group.prototype.recoverFromOffsetOutOfRange = async function (error) {
    if (!this.hasSeekOffset(error)) throw error;
  };
}

interface FetchedBatch {
  readonly rawMessages: readonly unknown[];
  isEmpty(): boolean;
  isEmptyDueToFiltering(): boolean;
}

/**
 * Upstream skips a batch that is empty after filtering (control records, aborted transactions) and silently advances
 * its position. With this patch `eachBatch` receives the batch with no messages.
 */
function deliverFilteredBatches(): void {
  const { prototype } = load<{ prototype: FetchedBatch }>("consumer/batch.js");
  prototype.isEmpty = function () {
    return this.rawMessages.length === 0;
  };
  prototype.isEmptyDueToFiltering = () => false;
}
