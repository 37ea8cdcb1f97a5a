import { Link } from "wouter";

import { type FindingAction, FindingActionKind as Kind } from "#gen/weir/admin/v1/status_pb.ts";
import { idOf } from "../admin/values.tsx";
import { href, type Params } from "../lib/url-state.ts";

/** By a collection's name: its page, what to call it, and what to call one of its resources. */
const PAGES: Readonly<Record<string, readonly [page: string, all: string, one?: string]>> = {
  apiKeys: ["/keys", "the keys"],
  consumers: ["/consumers", "the consumer groups", "the consumer group"],
  deadLetters: ["/dead-letters", "the dead letters"],
  deliveries: ["/subscriptions", "the deliveries", "the delivery"],
  outboxes: ["/outboxes", "the outboxes", "the outbox"],
  sources: ["/sources", "the inbound webhooks", "{id}"],
  subscriptions: ["/subscriptions", "the subscriptions", "the subscription"],
  "tenants/-/subscriptions": ["/subscriptions?tenant=-&show=failing", "their list"],
};

/** The words before the link, the link's text if it is not the resource, and where on the resource's page it leads. */
const KINDS: Readonly<Partial<Record<Kind, readonly [verb: string, label?: string, params?: Params]>>> = {
  [Kind.VIEW]: ["open"],
  [Kind.VIEW_RECOVERIES]: ["open", "its recoveries", { tab: "recoveries" }],
  [Kind.EDIT]: ["edit", "its settings", { edit: "1" }],
  [Kind.RESUME]: ["use", "Resume"],
  [Kind.RETRY_NOW]: ["use", "Retry now"],
  [Kind.RECOVER]: ["use", "Recover"],
  [Kind.CANCEL]: ["use the button on", "its page"],
  [Kind.RESET_OFFSETS]: ["use", "Reset offsets with “The start of the log”"],
  [Kind.DELETE]: ["delete it from"],
};

/** The page that shows a resource or a collection, if the console has one. */
export function pageOf(name: string, params: Params = {}) {
  const collection = name in PAGES ? name : (name.split("/").at(-2) ?? "");
  if (!(collection in PAGES)) return undefined;
  const [page, all, one] = PAGES[collection]!;
  if (name === collection || one === undefined) return { page, href: page, label: all };
  return { page, href: href(page, { name, ...params }), label: one.replace("{id}", idOf(name)) };
}

/** A sentence with a link to where the console takes a step, or with the command if it cannot. */
export function Action({ action: { purpose, command, kind, resource } }: { readonly action: FindingAction }) {
  const [verb, label, params] = KINDS[kind] ?? [];
  const target = verb && pageOf(resource, params);
  if (!target)
    return (
      <>
        {` ${purpose}, run: `}
        <code>{command}</code>
      </>
    );
  return (
    <>
      {` ${purpose}, ${verb} `}
      <Link href={target.href}>{label ?? target.label}</Link>.
    </>
  );
}
