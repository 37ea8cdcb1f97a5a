// Runs the whole project in one process, for development only.
import "./setup.ts";
import { placeOrder } from "./shop/orders.ts";
import { baseUrl } from "./weir.ts";

const order = { id: `A-${Date.now()}`, total: 120 };
const name = await placeOrder(order);

// The token signs you in to the console, so do not share this link.
const link = `${baseUrl}/console/event?name=${encodeURIComponent(name)}#token=${process.env.WEIR_TOKEN}`;
console.log(`Placed order ${order.id}. See its event in the console:\n\n${link}\n`);

await import("./billing/main.ts");
