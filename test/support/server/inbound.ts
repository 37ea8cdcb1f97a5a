import { randomUUID } from "node:crypto";
import { type MessageInitShape } from "@bufbuild/protobuf";
import { sign } from "@octokit/webhooks-methods";
import { expect, vi } from "vitest";

import { formatEventName } from "#core/event-name.ts";
import { eventSourceOf, sourceName } from "#core/sources/name.ts";
import { Provider } from "#gen/weir/v1/signature_pb.ts";
import { type Rejection, type Source, type SourceSchema } from "#gen/weir/v1/source_pb.ts";
import { type Clients } from "./clients.ts";

/** Settings for a Weir that can have sources. */
export const WITH_KEY: { readonly WEIR_SECRET_KEYS: string } = {
  WEIR_SECRET_KEYS: Buffer.alloc(32, 7).toString("base64"),
};
/** A secret that every provider can have. */
export const SECRET: string = `whsec_${Buffer.alloc(24, "a secret").toString("base64")}`;
export const PATIENT = { timeout: 60_000, interval: 100 } as const;

/** A provider's request. */
export interface Sent {
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | Uint8Array<ArrayBuffer>;
}

/** Creates a source with {@link SECRET}, by default for GitHub. */
export async function createSource(
  { sources }: Clients,
  sourceId: string,
  source: MessageInitShape<typeof SourceSchema> = { scheme: { provider: Provider.GITHUB } },
): Promise<Source> {
  return (await sources.createSource({ sourceId, source, secret: SECRET })).source!;
}

/** A request as GitHub sends it, signed by GitHub's library. */
export async function fromGitHub(
  body: string,
  {
    id = randomUUID(),
    event = "push",
    secret = SECRET,
    type = "application/json",
  }: Partial<Record<"id" | "event" | "secret" | "type", string>> = {},
): Promise<Sent> {
  const headers = { "content-type": type, "x-github-delivery": id, "x-github-event": event };
  return { headers: { ...headers, "x-hub-signature-256": await sign(secret, body) }, body };
}

export function post({ url }: Pick<Source, "url">, request: Sent): Promise<Response> {
  return fetch(url, { method: "POST", ...request });
}

export async function statusOf(source: Pick<Source, "url">, request: Sent): Promise<number> {
  const response = await post(source, request);
  await response.arrayBuffer();
  return response.status;
}

/** What a test compares of a stored event. */
export interface Stored {
  readonly type: string;
  readonly principal: string;
  /** The optional attributes and the extensions. */
  readonly attributes: Readonly<Record<string, unknown>>;
  readonly body: Buffer;
}

/** Waits until a source's event is stored. */
export async function storedEvent({ search }: Clients, sourceId: string, id: string): Promise<Stored> {
  const name = formatEventName(eventSourceOf(sourceId), id);
  const { event } = await vi.waitFor(() => search.getEvent({ name }), PATIENT);
  const { type, attributes, data } = event!.cloudEvent!;
  return {
    type,
    principal: event!.principal,
    attributes: Object.fromEntries(Object.entries(attributes).map(([key, { attr }]) => [key, attr.value])),
    body: Buffer.from(data.value as Uint8Array),
  };
}

/** Waits until a source has counted this many rejections, and returns those that it keeps, newest first. */
export async function rejectionsOf(
  { sources }: Clients,
  sourceId: string,
  count: number,
): Promise<Rejection[]> {
  const name = sourceName(sourceId);
  await vi.waitFor(async () => {
    expect((await sources.getSource({ name })).source!.health!.rejectedCount).toBe(BigInt(count));
  }, PATIENT);
  const rejections: Rejection[] = [];
  let pageToken = "";
  do {
    const page = await sources.listRejections({ parent: name, pageToken });
    rejections.push(...page.rejections);
    pageToken = page.nextPageToken;
  } while (pageToken !== "");
  return rejections;
}
