import { type Subscription, toApiJson } from "../../sdk/deliveries.ts";
import { excerpt, toText } from "../command/layout.ts";
import { formatCount, plural } from "../output/progress.ts";
import { concealed } from "../subscriptions/apply/describe.ts";
import { type ApplicationPlan, type EndpointPlan, type ImportPlan } from "./plan.ts";

/** Returns a subscription with only the origin of its URL, because a customer's URL may be a credential. */
export function withoutUrlPath(subscription: Subscription): Subscription {
  return concealed(subscription, [["webhook", "url"]]);
}

/** A plan for people. It has no secret. */
export function describePlan({ applications, typesToMakePublic }: ImportPlan): string {
  const endpoints = applications.flatMap((each) => each.endpoints);
  const count = (test: (each: EndpointPlan) => boolean): string => formatCount(endpoints.filter(test).length);
  const outcomes = [
    `${count((each) => each.action === "create" && each.creation.disabledReason === "")} to create active`,
    `${count((each) => each.action === "create" && each.creation.disabledReason !== "")} to create disabled`,
    `${count((each) => each.action === "keep")} already imported`,
    `${count((each) => each.action === "skip")} skipped`,
  ];
  return toText([
    ...applications.flatMap(describeApplication),
    `${plural(applications.length, "application")} with ${plural(endpoints.length, "endpoint")}: ${outcomes.join(", ")}.`,
    ...(typesToMakePublic.length > 0
      ? ["Tenants get only public types. Make these public with `weir types push` before the cut-over:"]
      : []),
    ...typesToMakePublic.map((type) => `  ${type}`),
  ]);
}

/** A plan for programs. It has no secret. */
export function planToJson({ applications, typesToMakePublic }: ImportPlan): unknown {
  return {
    applications: applications.map((each) => ({ ...each, endpoints: each.endpoints.map(endpointToJson) })),
    typesToMakePublic,
  };
}

function endpointToJson(plan: EndpointPlan): unknown {
  if (plan.action !== "create") return plan;
  const { endpoint, action, creation } = plan;
  const subscription = toApiJson(withoutUrlPath(creation.after));
  return { endpoint, action, subscription, warnings: creation.warnings };
}

function describeApplication(plan: ApplicationPlan): string[] {
  const { application, tenant, displayName, endpoints, warnings } = plan;
  const lines = [
    ...(displayName === "" ? [] : [`Set the display name ${JSON.stringify(displayName)}`]),
    ...endpoints.flatMap(describeEndpoint),
    ...warnings.map((warning) => `Warning: ${warning}`),
  ];
  return lines.length === 0
    ? []
    : [`Tenant ${tenant}, from ${application}`, ...lines.map((line) => `  ${line}`)];
}

function describeEndpoint(plan: EndpointPlan): string[] {
  if (plan.action === "keep") return [];
  if (plan.action === "skip") return [`Skip ${plan.endpoint}. ${plan.reason}`];
  const { id, after, disabledReason, warnings } = plan.creation;
  const { destination, filter } = withoutUrlPath(after);
  return [
    `Create ${id} for ${destination.case === "webhook" ? destination.value.url : ""}`,
    ...(after.description === "" ? [] : [`  Description: ${excerpt(after.description)}`]),
    `  Filter: ${excerpt(filter) || "(all events)"}`,
    ...(disabledReason === "" ? [] : [`  Disabled: ${disabledReason}`]),
    ...warnings.map((warning) => `  Warning: ${warning}`),
  ];
}
