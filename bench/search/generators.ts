import { createOrderChunk } from "../aggregate/order-events.ts";
import { createRequestChunk } from "../aggregate/request-events.ts";
import { createChunk } from "./events.ts";

/** The kinds of events that a store can be filled with. */
export type EventKind = "search" | "requests" | "orders";

/** The function that creates each kind's chunks. */
export const GENERATORS: Readonly<Record<EventKind, typeof createRequestChunk>> = {
  search: createChunk,
  requests: createRequestChunk,
  orders: createOrderChunk,
};
