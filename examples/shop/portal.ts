import { readFileSync } from "node:fs";
import { formatTenantName, type WeirClient } from "@weir/sdk";

import type { Events } from "./events.ts";

/** Describes an event type and makes it public. Customers see only events of public types. */
export async function publishEventType(
  { eventTypes }: WeirClient<Events>,
  name: keyof Events,
): Promise<void> {
  const file = readFileSync(new URL(`event-types/${name}.json`, import.meta.url), "utf8");
  const type = JSON.parse(file) as { description: string; schema: object; example: object };
  await eventTypes.updateEventType({
    eventType: {
      name: `eventTypes/${name}`,
      description: type.description,
      schema: JSON.stringify(type.schema),
      example: JSON.stringify(type.example),
      public: true,
    },
  });
}

/** The customer's settings page, with the portal in a frame. Each visit gets a link that works for an hour. */
export async function settingsPage({ tenants }: WeirClient<Events>, customer: string): Promise<string> {
  const { portalUrl } = await tenants.createTenantToken({ parent: formatTenantName(customer) });
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>Webhooks · The shop</title>
<style>
  body { display: grid; grid-template-rows: auto 1fr; height: 100dvh; margin: 0; font: 15px system-ui, sans-serif }
  header { display: flex; justify-content: space-between; align-items: center; padding: 12px 24px; background: #22303c; color: white }
  iframe { width: 100%; height: 100%; border: 0 }
</style>
<header><strong>The shop</strong> <a hidden style="color: inherit">Watch your order</a> <button>Order a kettle</button></header>
<script>
  // If the iframe were in the HTML, the browser would ignore its new link after Back or a reload.
  const frame = document.createElement("iframe");
  frame.src = ${JSON.stringify(portalUrl)};
  frame.title = "Webhooks";
  frame.allow = "clipboard-write";
  document.body.append(frame);
  document.querySelector("button").onclick = async () => {
    const response = await fetch("/orders", {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ item: "kettle", quantity: 1 }),
    });
    const { order } = await response.json();
    Object.assign(document.querySelector("a"), { href: "/order?id=" + order.id, hidden: false });
  };
  // Loading this page again gets a new link.
  addEventListener("message", ({ source, data }) => {
    if (source === frame.contentWindow && data?.type === "weir.portal.expired") location.reload();
  });
</script>`;
}
