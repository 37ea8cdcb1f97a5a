import { create } from "@bufbuild/protobuf";
import { Code, type ConnectError, type HandlerContext, type ServiceImpl } from "@connectrpc/connect";
import { formatEventTypeName, parseEventTypeName } from "#core/event-types/name.ts";
import { quote } from "#core/violations.ts";
import { EventTypeSchema, type EventTypeService } from "#gen/weir/v1/event_type_pb.ts";
import { whyNotASchema } from "#json-schema/not-a-schema.ts";
import { countUnfinishedOfType } from "#postgres/deliveries/drop-counts.ts";
import { deleteDescription, findDescription, saveDescription } from "#postgres/event-types/descriptions.ts";
import { createSemaphore } from "#runtime/semaphore.ts";
import { auditCleared, auditKey } from "../audit/interceptor.ts";
import { requireScope, tenantIdOf } from "../auth/auth.ts";
import { type AdminContext } from "../context.ts";
import { checkDropLimit, readDropLimit } from "../deliveries/drop-limit.ts";
import { createLimiter } from "../rpc/admin-limiter.ts";
import { invalidField, toConnectError, valueOf } from "../rpc/errors.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";
import { encrypted, idTokens, readPage } from "../rpc/fields/pages.ts";
import { findCleared } from "../rpc/fields/update-mask.ts";
import { readQuery } from "../search/query.ts";
import { OPERATOR, requireFull } from "../tenants/viewer.ts";
import { getPublicType, getType, listTypes, lookUpType, toMessage } from "./catalogue.ts";
import { checkEvents, samplePayloads } from "./scans.ts";
import { schemaCapacityReached } from "./schema-runner.ts";
import { checkSchemaAndExample, readChanges } from "./update.ts";

/** Scans share the connections of searches, and so get few of them. */
const SCANS = { concurrency: 2, queue: 50, waitMs: 10_000 };

/** An update without an etag starts again if the type changed while it was being checked. */
const UPDATE_TRIES = 5;
const TYPE_TOKENS = idTokens((type) => !type.includes("\0"));

/** Implements weir.v1.EventTypeService. */
export function createEventTypeService(
  server: AdminContext<
    "queueDatabase" | "readDatabase" | "storeOn" | "schema" | "schemaRunner" | "viewerOf" | "publicTypes"
  >,
): ServiceImpl<typeof EventTypeService> {
  const { adminDatabase: database, adminLimiter: withPermit, schemaRunner, viewerOf, publicTypes } = server;
  const store = server.storeOn(server.readDatabase);
  const catalogue = { database, store };
  const withScanPermit = createLimiter(createSemaphore(SCANS), server.schema, schemaCapacityReached);
  const get = (name: string, context: HandlerContext, find = getType) => {
    const type = valueOf(parseEventTypeName(name));
    return withPermit(context, (signal) => find(catalogue, type, signal));
  };
  const checkMakingPrivate = (type: string, dropLimit: number, context: HandlerContext) =>
    checkDropLimit(dropLimit, `Making ${quote(type)} private would cancel`, () =>
      withPermit(context, () => countUnfinishedOfType(server.queueDatabase, type)),
    );

  return {
    async listEventTypes({ query, describedOnly, ...request }, context) {
      const viewer = await viewerOf(context);
      const fields = createRequestFields();
      if (query.includes("\0") || query.length > 1_024)
        fields.check("query", "Use at most 1,024 characters, without NUL.");
      const tokens = encrypted(TYPE_TOKENS, viewer);
      const { after = "", size } = readPage(request, tokens, fields);
      const page = { after, containing: query, size, describedOnly };
      const { eventTypes, hasMore } = await withPermit(context, (signal) =>
        listTypes(catalogue, page, requireFull(viewer.visibility), signal),
      );
      return { eventTypes, nextPageToken: hasMore ? tokens.encode(eventTypes.at(-1)!.type) : "" };
    },

    async getEventType({ name }, context) {
      const find = tenantIdOf(context) === undefined ? getType : getPublicType;
      return { eventType: await get(name, context, find) };
    },

    async updateEventType(request, context) {
      const { eventType = create(EventTypeSchema), updateMask, validateOnly, createOnly } = request;
      const { signal } = context;
      const type = valueOf(parseEventTypeName(eventType.name, "event_type.name"));
      const changes = readChanges(eventType, updateMask?.paths ?? []);
      const dropLimit = readDropLimit(request, 0);
      for (let tries = 0; tries < UPDATE_TRIES; tries += 1) {
        const { description, count } = await withPermit(context, (signal) =>
          lookUpType(catalogue, type, signal),
        );
        if (eventType.etag !== "" && eventType.etag !== description.etag) break;
        if (createOnly && description.etag !== "") break;
        const changed = { ...description, ...changes };
        // Tenants can then read its events, and nobody may grant what they cannot do themselves.
        if (changed.public && !description.public) requireScope(context, "events.read");
        if ("schema" in changes || "example" in changes)
          await checkSchemaAndExample(schemaRunner, changed, signal);
        if (changed.schema !== description.schema) requireSchema("event_type.schema", changed.schema);
        if (description.public && !changed.public && !validateOnly)
          await checkMakingPrivate(type, dropLimit, context);
        const saved = validateOnly
          ? changed
          : await withPermit(context, () => saveDescription(database, changed));
        publicTypes.invalidate();
        if (saved === undefined) continue;
        const note = context.values.get(auditKey)!;
        note.isPublic = saved.public;
        // `weir restore --release` looks for this.
        if (saved.public && !description.public && !validateOnly) note.outcome = { madePublic: true };
        const versions = {
          before: toMessage(description),
          request: eventType,
          after: toMessage(saved, count),
        };
        const cleared = findCleared(EventTypeSchema, updateMask?.paths ?? [], versions);
        const response = { eventType: versions.after, clearedFields: auditCleared(context, cleared) };
        if (!validateOnly || saved.public || !description.public) return response;
        const unfinished = await withPermit(context, () => countUnfinishedOfType(server.queueDatabase, type));
        return {
          ...response,
          cancelledDeliveries: unfinished.count,
          cancelledDeliveriesCapped: unfinished.isCapped,
        };
      }
      throw etagMismatch(type);
    },

    async deleteEventType(request, context) {
      const { name, etag } = request;
      const dropLimit = readDropLimit(request, 0);
      const eventType = await get(name, context);
      if (etag !== "" && etag !== eventType.etag) throw etagMismatch(eventType.type);
      if (eventType.public) await checkMakingPrivate(eventType.type, dropLimit, context);
      const isDone =
        eventType.etag === "" || (await withPermit(context, () => deleteDescription(database, eventType)));
      publicTypes.invalidate();
      if (!isDone) throw etagMismatch(eventType.type);
      context.values.get(auditKey)!.isPublic = false;
      return { eventType };
    },

    async inferSchema({ name }, context) {
      const { signal } = context;
      const { type } = await get(name, context);
      const inferred = await withScanPermit(signal, async () =>
        schemaRunner.infer(await samplePayloads(store, type, signal), signal),
      );
      if (inferred.sampled > 0) return inferred;
      const message = `Found no stored event of the type ${quote(type)} with JSON data. Publish one first.`;
      throw toConnectError({ code: Code.FailedPrecondition, reason: "NO_JSON_EVENTS", message });
    },

    async checkEvents({ name, filter, pageToken, ...request }, context) {
      const { signal } = context;
      const type = valueOf(parseEventTypeName(name));
      const fields = createRequestFields();
      const query = readQuery({ filter, pageToken, orderBy: "" }, OPERATOR, fields);
      fields.throwIfInvalid();
      const schema =
        request.schema ||
        (await withPermit(context, (signal) => findDescription(database, type, signal)))?.schema;
      if (!schema) {
        const message = `The type ${quote(type)} has no schema. Give it one, or pass one in the request.`;
        throw toConnectError({ code: Code.FailedPrecondition, reason: "SCHEMA_MISSING", message });
      }
      valueOf(await schemaRunner.check(schema, [], signal));
      requireSchema("schema", request.schema);
      return withScanPermit(signal, () => checkEvents(store, schemaRunner, { type, query, schema }, signal));
    },
  };
}

function etagMismatch(type: string): ConnectError {
  const message = `${formatEventTypeName(type)} has changed since it was read. Read it again and repeat the change.`;
  return toConnectError({ code: Code.Aborted, reason: "ETAG_MISMATCH", message });
}

/** Throws a ConnectError for JSON that is another kind of document, which every event would match. It may be empty. */
function requireSchema(field: string, schema: string): void {
  const description = schema === "" ? undefined : whyNotASchema(JSON.parse(schema));
  if (description !== undefined) throw invalidField(field, "INVALID_SCHEMA", description);
}
