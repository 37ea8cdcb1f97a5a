import { readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Ajv2020 } from "ajv/dist/2020.js";
import { Svix } from "svix";
import { expect, test } from "vitest";

import {
  hasDestinations,
  readApplications,
  readEndpoints,
  readEventTypes,
  readSettings,
} from "../../cli/import/svix-account.ts";
import { createSvixClient, svixUrlOf } from "../../cli/import/svix-client.ts";
import { need, offer, run } from "../support/programs/toolchains.ts";
import { createCertificate } from "../support/certificate.ts";
import {
  application,
  endpoint,
  failure,
  HOSTED_ONLY,
  POLLING_ENDPOINT,
  startSvixServer,
  SVIX_TOKEN,
  type SvixServer,
} from "../support/deliveries/svix-server.ts";

interface Operation {
  readonly parameters: readonly { readonly name: string; readonly in: string; readonly schema: object }[];
  readonly responses: Readonly<Record<string, { content: Record<string, { schema: object }> }>>;
}

interface Document {
  readonly servers: readonly { readonly url: string }[];
  readonly paths: Readonly<Record<string, { readonly get?: Operation }>>;
  readonly components: { readonly schemas: Readonly<Record<string, { readonly properties: object }>> };
}

/** Svix's Go module has the file from which it generates its libraries. */
const MODULE = "github.com/svix/svix-webhooks@v1.99.1";
const CHECKSUM = "h1:Wbi3/kn5Sm2sgGZ7mKDjO/eJD/DQj9YdXhCF4VB13qA=";

const offered = await offer("Svix's OpenAPI file", async () => {
  const [args, options] = [["mod", "download", "-json", MODULE], { cwd: tmpdir() }];
  await need("go", args, `Go and the module ${MODULE}`, options);
  const { Dir, Sum } = JSON.parse((await run("go", args, options)).stdout) as Record<"Dir" | "Sum", string>;
  if (Sum !== CHECKSUM) throw new Error(`${MODULE} has the checksum ${Sum}, and not ${CHECKSUM}.`);
  return JSON.parse(readFileSync(join(Dir, "codegen/lib-openapi.json"), "utf8"), toJsonSchema) as Document;
});
const document = "peer" in offered ? offered.peer : undefined;

/** The file has OpenAPI 3.0's `nullable`. Closing its objects catches a misspelt optional field. */
function toJsonSchema(_: string, value: unknown): unknown {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
  const { nullable, ...schema } = value as Record<string, unknown>;
  if (schema["type"] === "object" && "properties" in schema && !("oneOf" in schema) && !isVariant(schema))
    schema["additionalProperties"] ??= false;
  return nullable === true ? { anyOf: [schema, { type: "null" }] } : schema;
}

/** One kind of sink, whose other fields are in the schema around it. */
function isVariant(schema: Record<string, unknown>): boolean {
  return "type" in (schema["properties"] as object);
}

/** What the file does not allow in a request or its reply. */
function violationsOf({ method, url, reply }: SvixServer["exchanges"][number], ajv: Ajv2020): string[] {
  const { paths } = document!;
  const patternOf = (path: string): RegExp => new RegExp(`^${path.replace(/\{(\w+)\}/g, "(?<$1>[^/]+)")}$`);
  const path = Object.keys(paths).find((each) => patternOf(each).test(url.pathname));
  const operation = method === "GET" && path !== undefined ? paths[path]!.get : undefined;
  if (operation === undefined) return [`There is no ${method} ${url.pathname}`];
  const check = (what: string, schema: object | undefined, value: unknown): string[] => {
    if (schema === undefined) return [`${path} has no ${what}`];
    const inFile = JSON.parse(JSON.stringify(schema).replaceAll('"#/', '"svix#/')) as object;
    return ajv.validate(inFile, value) ? [] : [`${path}, ${what}: ${ajv.errorsText()}`];
  };
  const parameters = [
    ...Object.entries(patternOf(path!).exec(url.pathname)!.groups ?? {}),
    ...url.searchParams,
  ];
  return [
    ...parameters.flatMap(([name, text]) => {
      const schema = operation.parameters.find((each) => each.name === name)?.schema;
      return check(`parameter ${name}`, schema, /^\d+$/.test(text) ? Number(text) : text);
    }),
    ...check(
      `response ${reply.status}`,
      operation.responses[reply.status]?.content["application/json"]?.schema,
      reply.body,
    ),
  ];
}

const FULL = endpoint(
  {
    uid: "orders",
    description: "Orders",
    disabled: true,
    filterTypes: ["order.paid"],
    channels: ["eu"],
    rateLimit: 5,
    throttleRate: 5,
  },
  {
    ...HOSTED_ONLY,
    secret: { key: `whpk_${Buffer.alloc(32).toString("base64")}` },
    headers: { headers: { "X-Shop": "7" }, sensitive: ["Authorization"] },
    ca: { cert: createCertificate().certificate },
  },
);

test.skipIf(!document)(
  "the importer's requests and the stand-in's replies are as Svix's file describes",
  async () => {
    await using server = await startSvixServer(
      [
        application({ uid: "acme", rateLimit: 9, throttleRate: 9 }, [FULL, endpoint(), endpoint()]),
        application({}, []),
        application({}, []),
      ],
      ["a", "b", "c"],
    );
    const failures = [failure(429, "Too many requests"), failure(403, "Not on this plan")];
    server.intercept = (path) => (path.endsWith("/mtls") ? failures.shift() : undefined);
    const options = { url: server.url, token: SVIX_TOKEN, onRetry: () => {}, wait: () => Promise.resolve() };
    using svix = createSvixClient(options);
    for (const each of [...(await readApplications(svix)), ...(await readApplications(svix, ["acme"]))]) {
      for (const listed of await readEndpoints(svix, each)) {
        expect(listed.unknownFields).toEqual([]);
        await readSettings(svix, each, listed);
      }
    }
    await readEventTypes(svix);
    using stranger = createSvixClient({ ...options, token: "wrong" });
    await expect(readApplications(stranger)).rejects.toThrow("401");

    const ajv = new Ajv2020({ strict: false, validateFormats: false, validateSchema: false });
    ajv.addSchema({ components: document!.components }, "svix");
    expect(server.exchanges.flatMap((each) => violationsOf(each, ajv))).toEqual([]);
    expect(new Set(server.exchanges.map(({ reply }) => reply.status))).toEqual(
      new Set([200, 401, 403, 404, 429]),
    );
    // So the importer knows every field that an endpoint can have.
    const { properties } = document!.components.schemas["EndpointOut"]!;
    expect(Object.keys(FULL.entry).toSorted()).toEqual(Object.keys(properties).toSorted());
  },
);

// The file is older than this call.
test("the importer lists other destinations as Svix's library does", async () => {
  await using server = await startSvixServer([application({}, [], [POLLING_ENDPOINT])]);
  using svix = createSvixClient({ url: server.url, token: SVIX_TOKEN, onRetry: () => {} });
  const [app] = await readApplications(svix);
  expect(await hasDestinations(svix, app!)).toBe(true);
  const library = new Svix(SVIX_TOKEN, { serverUrl: server.url });
  expect((await library.destination.list(app!.id, { limit: 1 })).data).toMatchObject([
    { type: "pollingEndpoint" },
  ]);
  expect(server.exchanges.at(-2)!.url.href).toBe(server.exchanges.at(-1)!.url.href);
});

test.skipIf(!document)("a token finds each region in Svix's file", () => {
  const origins = document!.servers.map(({ url }) => new URL(url).origin);
  expect(origins.map((origin) => svixUrlOf(`sk_a.${origin.split(".")[1]}`, undefined))).toEqual(origins);
});
