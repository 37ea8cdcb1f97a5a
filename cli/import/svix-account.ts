import { type SvixClient, SvixError } from "./svix-client.ts";

// Svix's resources, as its OpenAPI file describes them. A response of another shape is an error, and never a default.

export interface Application {
  readonly id: string;
  readonly uid: string | undefined;
  readonly name: string;
  /** Messages per second, for each endpoint that has no limit of its own. */
  readonly rateLimit: number | undefined;
}

export interface Endpoint {
  readonly id: string;
  readonly uid: string | undefined;
  readonly url: string;
  readonly description: string;
  readonly isDisabled: boolean;
  /** Empty for all. */
  readonly types: readonly string[];
  /** Empty for all. */
  readonly channels: readonly string[];
  readonly rateLimit: number | undefined;
  /** The fields that Svix returned and this program does not know. */
  readonly unknownFields: readonly string[];
}

/** What an endpoint has beyond its entry in the list. */
export interface EndpointSettings {
  /** An HMAC secret or an Ed25519 key. */
  readonly key: string;
  readonly headers: Readonly<Record<string, string>>;
  /** The names of the headers whose values Svix does not return. */
  readonly hiddenHeaders: readonly string[];
  readonly hasTransformation: boolean;
  readonly hasOAuth: boolean;
  readonly hasClientCertificate: boolean;
  /** The certificate authority to trust, in PEM. */
  readonly ca: string | undefined;
  /** The settings that Svix refused to show. They count as not set. */
  readonly refused: readonly string[];
}

const KINDS = {
  text: (value: unknown): value is string => typeof value === "string",
  id: (value: unknown): value is string =>
    typeof value === "string" && /^(app|ep)_[a-z\d]{1,40}$/i.test(value),
  flag: (value: unknown): value is boolean => typeof value === "boolean",
  count: (value: unknown): value is number => Number.isInteger(value) && (value as number) >= 0,
  list: (value: unknown): value is unknown[] => Array.isArray(value),
  texts: (value: unknown): value is string[] =>
    Array.isArray(value) && value.every((each) => typeof each === "string"),
  map: (value: unknown): value is Record<string, string> =>
    isObject(value) && Object.values(value).every((each) => typeof each === "string"),
};

type Kind = keyof typeof KINDS;
type ValueOf<K extends Kind> = (typeof KINDS)[K] extends ((value: unknown) => value is infer T) ? T : never;

/** The members of an object in a response. */
interface Members {
  required<K extends Kind>(name: string, kind: K): ValueOf<K>;
  optional<K extends Kind>(name: string, kind: K): ValueOf<K> | undefined;
  /** The names of the members that are set, and have not been asked for. */
  unread(): string[];
}

const PAGE_SIZE = 250;
const MAX_PAGES = 4_000;
/** These do not affect what is sent. */
const IGNORED_FIELDS = ["createdAt", "updatedAt", "metadata", "version"];

/** Returns the applications with these ids or uids, or all of them. */
export async function readApplications(svix: SvixClient, ids?: readonly string[]): Promise<Application[]> {
  const found = ids === undefined ? await readList(svix, "/app") : [];
  for (const id of ids ?? []) found.push(await readObject(svix, `/app/${encodeURIComponent(id)}`));
  const applications = found.map((each) => ({
    id: each.required("id", "id"),
    uid: each.optional("uid", "text"),
    name: each.required("name", "text"),
    rateLimit: rateLimitOf(each),
  }));
  return [...new Map(applications.map((each) => [each.id, each])).values()];
}

export async function readEndpoints(svix: SvixClient, application: Application): Promise<Endpoint[]> {
  return (await readList(svix, `/app/${application.id}/endpoint`)).map((each) => {
    // Newer versions of Svix's OpenAPI file have the first name, and older ones the second.
    const types = ["eventTypes", "filterTypes"].flatMap((name) => each.optional(name, "texts") ?? []);
    return {
      id: each.required("id", "id"),
      uid: each.optional("uid", "text"),
      url: each.required("url", "text"),
      description: each.required("description", "text"),
      isDisabled: each.optional("disabled", "flag") ?? false,
      types: [...new Set(types)],
      channels: each.optional("channels", "texts") ?? [],
      rateLimit: rateLimitOf(each),
      unknownFields: each.unread().filter((name) => !IGNORED_FIELDS.includes(name)),
    };
  });
}

export async function readSettings(
  svix: SvixClient,
  application: Application,
  endpoint: Endpoint,
): Promise<EndpointSettings> {
  const path = `/app/${application.id}/endpoint/${endpoint.id}`;
  const [secret, headers, transformation, oauth, mtls, ca] = await Promise.all([
    readObject(svix, `${path}/secret`),
    readObject(svix, `${path}/headers`),
    readObject(svix, `${path}/transformation`).catch(ignoreMissing),
    readInternal(svix, `${path}/oauth`),
    readInternal(svix, `${path}/mtls`),
    readInternal(svix, `${path}/ca`),
  ]);
  const internal = { OAuth: oauth, "mutual TLS": mtls, "a certificate authority": ca };
  return {
    key: secret.required("key", "text"),
    headers: headers.required("headers", "map"),
    hiddenHeaders: headers.required("sensitive", "texts"),
    hasTransformation: Boolean(
      transformation?.optional("enabled", "flag") && transformation.optional("code", "text"),
    ),
    hasOAuth: typeof oauth === "object",
    hasClientCertificate: typeof mtls === "object",
    ca: typeof ca === "object" ? ca.optional("cert", "text") : undefined,
    refused: Object.entries(internal).flatMap(([name, result]) => (result === "refused" ? name : [])),
  };
}

/**
 * Whether an application has destinations that are not among its endpoints, such as polling endpoints and object storage.
 * Returns the error if Svix refuses to list them, as a server without that feature does.
 */
export async function hasDestinations(svix: SvixClient, { id }: Application): Promise<boolean | SvixError> {
  try {
    return (await readObject(svix, `/app/${id}/destination?limit=1`)).required("data", "list").length > 0;
  } catch (error) {
    if (isRefusal(error) || isNotFound(error)) return error as SvixError;
    throw error;
  }
}

/** Whether an error came from reading an application that Svix no longer has. */
export async function isApplicationDeleted(
  svix: SvixClient,
  { id }: Application,
  error: unknown,
): Promise<boolean> {
  return isNotFound(error) && (await readObject(svix, `/app/${id}`).catch(ignoreMissing)) === undefined;
}

/** Whether an error came from reading an endpoint that its application no longer has. */
export async function isEndpointDeleted(
  svix: SvixClient,
  application: Application,
  { id }: Endpoint,
  error: unknown,
): Promise<boolean> {
  return isNotFound(error) && (await readEndpoints(svix, application)).every((each) => each.id !== id);
}

/** Returns the names of the event types that are not archived. */
export async function readEventTypes(svix: SvixClient): Promise<string[]> {
  return (await readList(svix, "/event-type")).map((each) => each.required("name", "text"));
}

function rateLimitOf(members: Members): number | undefined {
  const [current, deprecated] = ["throttleRate", "rateLimit"].map((name) => members.optional(name, "count"));
  return current || deprecated || undefined;
}

async function readList(svix: SvixClient, path: string): Promise<Members[]> {
  const items: Members[] = [];
  const iterators = new Set<string>();
  let next = "";
  for (;;) {
    const page = await readObject(svix, `${path}?limit=${PAGE_SIZE}${next}`);
    for (const item of page.required("data", "list")) items.push(membersOf(item, path));
    if (page.required("done", "flag")) return items;
    const iterator = page.required("iterator", "text");
    if (iterators.has(iterator) || iterators.add(iterator).size >= MAX_PAGES)
      throw new SvixError(`GET ${path}: The list does not end.`);
    next = `&iterator=${encodeURIComponent(iterator)}`;
  }
}

async function readObject(svix: SvixClient, path: string): Promise<Members> {
  return membersOf(await svix.get(path), path);
}

/** Reads what the OpenAPI file marks as internal, and which a token or a pricing plan may therefore not allow. */
function readInternal(svix: SvixClient, path: string): Promise<Members | "refused" | undefined> {
  return readObject(svix, path).catch((error: unknown) =>
    isRefusal(error) ? "refused" : ignoreMissing(error),
  );
}

function isRefusal(error: unknown): boolean {
  return error instanceof SvixError && [400, 401, 402, 403, 405].includes(error.status ?? 0);
}

/** Svix answers 404 for a setting that is not set, and its open-source server for a feature that it lacks. */
function ignoreMissing(error: unknown): undefined {
  if (!isNotFound(error)) throw error;
}

function isNotFound(error: unknown): boolean {
  return error instanceof SvixError && error.status === 404;
}

function membersOf(json: unknown, path: string): Members {
  const unexpected = (what: string): SvixError =>
    new SvixError(
      `GET ${path}: ${what} is not as Svix's API describes it. Check --svix-url, or upgrade weir.`,
    );
  if (!isObject(json)) throw unexpected("The response");
  const members = new Map(Object.entries(json).filter(([, value]) => value !== null));
  const asked = new Set<string>();
  function required<K extends Kind>(name: string, kind: K): ValueOf<K> {
    asked.add(name);
    if (!KINDS[kind](members.get(name))) throw unexpected(`The field "${name}"`);
    return members.get(name) as ValueOf<K>;
  }
  return {
    required,
    optional: (name, kind) => (members.has(name) ? required(name, kind) : undefined),
    unread: () => [...members.keys()].filter((name) => !asked.has(name)),
  };
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
