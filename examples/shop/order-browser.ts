/// <reference lib="dom" />
import { Code, ConnectError } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-web";
import { createWeirClient } from "@weir/sdk";

import type { Events } from "./events.ts";

// Runs in the customer's browser.

const weir = createWeirClient<Events>({
  // A page that has no Connect-Web transport of its own can pass `baseUrl` instead.
  transport: createConnectTransport({ baseUrl: location.origin }),
  // The tail calls this whenever it connects, so it continues when a token expires.
  async token() {
    const response = await fetch("/order-token", {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ id: new URLSearchParams(location.search).get("id") }),
    });
    // This error ends the tail. After any other, it tries again.
    if (response.status === 400) throw new ConnectError("The address names no order.", Code.Unauthenticated);
    if (!response.ok) throw new Error(`The shop answered with the status ${response.status}.`);
    return ((await response.json()) as { token: string }).token;
  },
});

function showStatus(text: string): void {
  document.querySelector("p")!.textContent = text;
}

function addStep(textContent: string): void {
  document.querySelector("ol")!.append(Object.assign(document.createElement("li"), { textContent }));
}

// It needs no filter, because the token has one.
const events = weir.tail({
  last: 10,
  withData: true,
  onOpen: () => showStatus("Live"),
  onLost: () => showStatus("Reconnecting…"),
  onStoringBehind: (isBehind) => showStatus(isBehind ? "Delayed" : "Live"),
});
try {
  for await (const { type, data } of events) {
    if (type === "com.example.shop.order.placed") addStep(`Placed: ${data.quantity} × ${data.item}`);
    if (type === "com.example.shop.order.shipped") addStep("Shipped");
  }
} catch (error) {
  console.error(error);
  showStatus("Updates have stopped. Reload the page.");
}
