import { randomBytes } from "node:crypto";

import { type Received, startReceiver } from "./receiver.ts";

// A stand-in for Svix's API on loopback. openapi.release.test.ts validates it against Svix's OpenAPI file.

type Json = Readonly<Record<string, unknown>>;

/** An endpoint's entry in the list, and the responses of the paths below it. An absent one answers 404. */
export interface SvixEndpoint {
  readonly id: string;
  readonly entry: Json;
  readonly secret: { readonly key: string };
  readonly headers: Json;
  readonly transformation?: Json | undefined;
  readonly oauth?: Json;
  readonly mtls?: Json;
  readonly ca?: Json | undefined;
}

export interface SvixApplication {
  readonly id: string;
  readonly entry: Json;
  readonly endpoints: readonly SvixEndpoint[];
  readonly destinations: readonly Json[];
}

export interface Reply {
  readonly status: number;
  /** A string is sent as it is. */
  readonly body: unknown;
  readonly headers?: Readonly<Record<string, string>>;
}

export interface SvixServer extends AsyncDisposable {
  readonly url: string;
  /** Each request so far, with its reply. */
  readonly exchanges: readonly { readonly method: string; readonly url: URL; readonly reply: Reply }[];
  /** Replies in place of the account, unless it returns nothing. */
  intercept: (path: string) => Reply | undefined;
}

/** It names no region, so the importer has no URL but the one that a test gives it. */
export const SVIX_TOKEN = "testsk_s3cret";
/** The settings that only Svix's hosted service has. */
export const HOSTED_ONLY = {
  transformation: { enabled: true, code: "function handler(webhook) { return webhook; }" },
  oauth: {
    grantType: "clientCredentials",
    authMethod: "clientSecretBasic",
    clientId: "acme",
    tokenUrl: "https://login.example/token",
  },
  mtls: {},
};

const TIMES = { createdAt: "2026-01-02T03:04:05Z", updatedAt: "2026-01-02T03:04:05Z" };
/** Less than the importer asks for, so that short lists have several pages. */
const MAX_PAGE_SIZE = 2;

export const POLLING_ENDPOINT: Json = {
  ...TIMES,
  id: `sink_${"a".repeat(21)}`,
  type: "pollingEndpoint",
  status: "enabled",
  currentIterator: "0",
  batchSize: 1,
  maxWaitSecs: 0,
  metadata: {},
};

/** @param entry the fields that differ from those of an ordinary endpoint. */
export function endpoint(entry: Json = {}, below: Partial<SvixEndpoint> = {}): SvixEndpoint {
  const { id = newId("ep") } = below;
  return {
    id,
    entry: {
      ...TIMES,
      id,
      url: "https://hooks.example/s3cret",
      description: "",
      version: 1,
      metadata: {},
      uid: null,
      ...entry,
    },
    secret: { key: `whsec_${randomBytes(24).toString("base64")}` },
    headers: { headers: {}, sensitive: [] },
    transformation: { enabled: false, code: null },
    ca: { cert: null },
    ...below,
  };
}

export function application(
  entry: Json,
  endpoints: readonly SvixEndpoint[],
  destinations: readonly Json[] = [],
): SvixApplication {
  const id = newId("app");
  return {
    id,
    entry: { ...TIMES, id, name: "A customer", metadata: {}, uid: null, ...entry },
    endpoints,
    destinations,
  };
}

export function failure(status: number, detail: string, headers: Reply["headers"] = {}): Reply {
  return { status, body: { code: "error", detail }, headers };
}

export async function startSvixServer(
  applications: readonly SvixApplication[],
  types: readonly string[] = [],
): Promise<SvixServer> {
  function find({ pathname, searchParams }: URL): unknown {
    const page = (items: readonly Json[], key = "id"): Json => {
      const start = items.findIndex((each) => each[key] === searchParams.get("iterator")) + 1;
      const data = items.slice(start, start + Math.min(Number(searchParams.get("limit")), MAX_PAGE_SIZE));
      return { data, iterator: data.at(-1)?.[key] ?? null, done: start + data.length === items.length };
    };
    if (pathname === "/api/v1/app") return page(applications.map(({ entry }) => entry));
    if (pathname === "/api/v1/event-type")
      return page(
        types.map((name) => ({ ...TIMES, name, description: "", deprecated: false })),
        "name",
      );
    const [, appId, rest] = /^\/api\/v1\/app\/([^/]+)(.*)$/.exec(pathname) ?? [];
    const app = applications.find(({ id, entry }) => id === appId || entry["uid"] === appId);
    if (app === undefined || rest === "") return app?.entry;
    if (rest === "/endpoint") return page(app.endpoints.map(({ entry }) => entry));
    if (rest === "/destination") return page(app.destinations);
    const [, endpointId, part] = /^\/endpoint\/([^/]+)\/(\w+)$/.exec(rest!) ?? [];
    return app.endpoints.find(({ id }) => id === endpointId)?.[part as keyof SvixEndpoint];
  }

  function replyTo({ headers }: Received, url: URL): Reply {
    if (headers.authorization !== `Bearer ${SVIX_TOKEN}`) return failure(401, "Invalid token");
    const body = find(url);
    return server.intercept(url.pathname) ?? (body ? { status: 200, body } : failure(404, "Not found"));
  }

  const exchanges: SvixServer["exchanges"][number][] = [];
  const receiver = await startReceiver((request, response) => {
    const url = new URL(request.path, server.url);
    const reply = replyTo(request, url);
    exchanges.push({ method: request.method, url, reply });
    response.writeHead(reply.status, { "content-type": "application/json", ...reply.headers });
    response.end(typeof reply.body === "string" ? reply.body : JSON.stringify(reply.body));
  });
  const server: SvixServer = {
    url: new URL(receiver.url).origin,
    exchanges,
    intercept: () => undefined,
    [Symbol.asyncDispose]: () => receiver[Symbol.asyncDispose](),
  };
  return server;
}

function newId(prefix: string): string {
  return `${prefix}_2Xy${randomBytes(12).toString("hex")}`;
}
