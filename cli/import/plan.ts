import { type Subscription, type WeirDeliveryClient } from "../../sdk/deliveries.ts";
import { type WeirEventTypeClient } from "../../sdk/event-types.ts";
import { weirErrorOf } from "../../sdk/index.ts";
import { formatTenantName, tenantIdIn, type WeirTenantClient } from "../../sdk/tenants.ts";
import { Code, hasCode } from "../command/failure.ts";
import { readPages } from "../command/subcommand.ts";
import { UsageError } from "../command/usage-error.ts";
import { create, listOwned } from "../subscriptions/apply/calls.ts";
import { convert, type Converted, subscriptionIdOf, toNote } from "./convert.ts";
import {
  type Application,
  type Endpoint,
  type EndpointSettings,
  hasDestinations,
  isApplicationDeleted,
  isEndpointDeleted,
  readApplications,
  readEndpoints,
  readEventTypes,
  readSettings,
} from "./svix-account.ts";
import { type SvixClient } from "./svix-client.ts";

/** The services that an import calls. */
export type ImportClient = WeirDeliveryClient & WeirTenantClient & WeirEventTypeClient;

/** A subscription to create. It holds secrets. */
export interface Creation extends Converted {
  readonly parent: string;
  readonly id: string;
  /** The subscription as Weir has validated it, without secrets. */
  readonly after: Subscription;
}

/** What happens to one endpoint, by its id at Svix. */
export type EndpointPlan = { readonly endpoint: string } & (
  | { readonly action: "create"; readonly creation: Creation }
  | { readonly action: "keep"; readonly name: string }
  | { readonly action: "skip"; readonly reason: string }
);

/** What happens to one application, by its id at Svix. */
export interface ApplicationPlan {
  readonly application: string;
  /** The value that its events need in their `tenant` extension. */
  readonly tenant: string;
  /** The display name to set, or "" to leave it. */
  readonly displayName: string;
  readonly endpoints: readonly EndpointPlan[];
  readonly warnings: readonly string[];
}

export interface ImportPlan {
  readonly applications: readonly ApplicationPlan[];
  /** The types that the endpoints get from Svix, and would not get from Weir. */
  readonly typesToMakePublic: readonly string[];
}

export interface PlanRequest {
  /** The ids or uids of the applications. Default: all. */
  readonly apps: readonly string[] | undefined;
  readonly tenantFrom: "uid" | "id";
  readonly onProgress: (done: number, total: number) => void;
}

/** Where an application's endpoints go. */
interface Target {
  readonly application: Application;
  readonly tenant: string;
}

const MAX_DISPLAY_NAME = 200;
const DELETED = "was deleted at Svix during the import, so there is nothing to import.";

/** Reads the account, compares it with Weir's tenants, and has Weir validate each new subscription. It changes nothing. */
export async function planImport(
  weir: ImportClient,
  svix: SvixClient,
  request: PlanRequest,
): Promise<ImportPlan> {
  const publicTypes = await listPublicTypes(weir);
  const targets = (await readApplications(svix, request.apps)).map((application) => ({
    application,
    tenant: application[request.tenantFrom] ?? application.id,
  }));
  rejectSharedTenants(targets);

  const applications: ApplicationPlan[] = [];
  const types = new Set<string>();
  let needsAllTypes = false;
  for (const target of targets) {
    request.onProgress(applications.length, targets.length);
    const { application, tenant } = target;
    try {
      const endpoints = await readEndpoints(svix, application);
      applications.push(await planApplication(weir, svix, target, endpoints));
      for (const type of endpoints.flatMap((each) => each.types)) types.add(type);
      needsAllTypes ||= endpoints.some((each) => each.types.length === 0);
    } catch (error) {
      if (!(await isApplicationDeleted(svix, application, error))) throw error;
      const warnings = [`The application ${DELETED}`];
      applications.push({ application: application.id, tenant, displayName: "", endpoints: [], warnings });
    }
  }
  if (needsAllTypes) for (const type of await readEventTypes(svix)) types.add(type);
  return { applications, typesToMakePublic: [...types].filter((type) => !publicTypes.has(type)).toSorted() };
}

async function listPublicTypes({ eventTypes }: ImportClient): Promise<ReadonlySet<string>> {
  const { items } = await readPages(Infinity, async (page) => {
    const response = await eventTypes.listEventTypes({ describedOnly: true, ...page });
    return [response.eventTypes.flatMap((each) => (each.public ? each.type : [])), response.nextPageToken];
  });
  return new Set(items);
}

/** One customer's endpoints would get another's events. */
function rejectSharedTenants(targets: readonly Target[]): void {
  for (const [first, second] of Map.groupBy(targets, ({ tenant }) => tenant).values()) {
    if (second !== undefined) {
      const ids = `${first!.application.id} and ${second.application.id}`;
      throw new UsageError(`${ids} would be the same tenant. Change the uid, or pass --tenant-from id.`);
    }
  }
}

async function planApplication(
  weir: ImportClient,
  svix: SvixClient,
  { application, tenant }: Target,
  endpoints: readonly Endpoint[],
): Promise<ApplicationPlan> {
  const parent = formatTenantName(tenant);
  if (tenantIdIn(parent) === undefined) {
    const reason = "The application's uid is not a valid tenant id. Change it, or pass --tenant-from id.";
    const skipped = endpoints.map(({ id }) => ({ endpoint: id, action: "skip" as const, reason }));
    return { application: application.id, tenant, displayName: "", endpoints: skipped, warnings: [] };
  }

  const stored = (await weir.tenants.getTenant({ name: parent })).tenant!;
  const owned = stored.subscriptionCount === 0 ? [] : await listOwned(weir, parent);
  const names = new Set(owned.map(({ name }) => name));
  const nameOf = ({ id }: Endpoint): string => `${parent}/subscriptions/${subscriptionIdOf(id)}`;
  const limit = stored.effectiveLimits!.subscriptions!;
  const needed = stored.subscriptionCount + endpoints.filter((each) => !names.has(nameOf(each))).length;
  const overLimit = `The tenant's limit of subscriptions is ${limit}. Run: weir tenants update ${parent} --set-limit subscriptions=${needed}`;
  let room = limit - stored.subscriptionCount;

  const plans: EndpointPlan[] = [];
  const warnings = new Set<string>();
  for (const endpoint of endpoints) {
    const name = nameOf(endpoint);
    if (names.has(name)) plans.push({ endpoint: endpoint.id, action: "keep", name });
    else if (room <= 0) plans.push({ endpoint: endpoint.id, action: "skip", reason: overLimit });
    else {
      const settings = await readSettings(svix, application, endpoint).catch(async (error: unknown) => {
        if (!(await isEndpointDeleted(svix, application, endpoint, error))) throw error;
        warnings.add(`The endpoint ${endpoint.id} ${DELETED}`);
      });
      if (settings === undefined) continue;
      const plan = await planEndpoint(weir, parent, application, endpoint, settings);
      plans.push(plan);
      if (plan.action !== "create") continue;
      room -= 1;
      for (const warning of warningsOf(endpoint, settings)) warnings.add(warning);
    }
  }
  const hasOthers = await hasDestinations(svix, application);
  if (hasOthers === true)
    warnings.add(
      "It has other destinations, such as polling endpoints or FIFO endpoints. They are not imported.",
    );
  else if (hasOthers !== false)
    warnings.add(
      `Svix did not list its other destinations, which are not imported, so look for them in Svix's dashboard. ${hasOthers.message}`,
    );
  const displayName = stored.displayName === "" ? toNote(application.name, MAX_DISPLAY_NAME) : "";
  return { application: application.id, tenant, displayName, endpoints: plans, warnings: [...warnings] };
}

/** Leaves out what Weir rejects, for as long as that helps. */
async function planEndpoint(
  weir: ImportClient,
  parent: string,
  application: Application,
  endpoint: Endpoint,
  settings: EndpointSettings,
): Promise<EndpointPlan> {
  const id = subscriptionIdOf(endpoint.id);
  const rejected: string[] = [];
  for (;;) {
    const wanted = { parent, id, ...convert(application, endpoint, settings, rejected) };
    try {
      const { after } = await create(weir, wanted, true);
      return { endpoint: endpoint.id, action: "create", creation: { ...wanted, after } };
    } catch (error) {
      const cause = weirErrorOf(error);
      if (!hasCode(cause, Code.InvalidArgument) || cause!.violations.length === 0) throw error;
      const { violations } = cause!;
      const fields = violations.map(({ field }) => field).filter((field) => !rejected.includes(field));
      if (fields.length === 0) {
        const problems = violations.map(
          ({ field, description }) => `${field.split(".").at(-1)}: ${description}`,
        );
        return { endpoint: endpoint.id, action: "skip", reason: problems.join(" ") };
      }
      rejected.push(...fields);
    }
  }
}

function warningsOf({ unknownFields }: Endpoint, { refused }: EndpointSettings): string[] {
  return [
    unknownFields.length > 0 &&
      `Endpoints have settings that weir does not know, and leaves out: ${unknownFields.join(", ")}.`,
    refused.length > 0 &&
      `Svix refused to say whether endpoints use ${refused.join(" or ")}. They are imported without.`,
  ].filter((each) => each !== false);
}
