import { createHmac, randomUUID } from "node:crypto";

const EVENTS = [
  ["customer.created", { id: "cus_demo", object: "customer", name: "Globex" }],
  ["invoice.payment_failed", { id: "in_demo", object: "invoice", amount_due: 4_900, currency: "eur" }],
  ["invoice.paid", { id: "in_demo", object: "invoice", amount_paid: 4_900, currency: "eur" }],
] as const;

/** Posts a few events to a source as Stripe would, and one with a wrong secret, which the source lists as rejected. */
export async function sendStripeEvents(url: string, secret: string): Promise<void> {
  for (const [type, object] of EVENTS) {
    const body = JSON.stringify({ id: `evt_${randomUUID()}`, object: "event", type, data: { object } });
    await post(url, body, secret);
  }
  await post(url, "{}", "a wrong secret");
}

async function post(url: string, body: string, secret: string): Promise<void> {
  const timestamp = Math.floor(Date.now() / 1_000);
  const signature = createHmac("sha256", secret).update(`${timestamp}.${body}`).digest("hex");
  const response = await fetch(url, {
    method: "POST",
    headers: { "content-type": "application/json", "stripe-signature": `t=${timestamp},v1=${signature}` },
    body,
  });
  await response.body?.cancel();
}
