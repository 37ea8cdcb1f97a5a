// Runs the whole project in one process, for development only.
import "./setup.ts";
import { placeOrder } from "./shop/orders.ts";
import { baseUrl } from "./weir.ts";

const order = { id: `A-${Date.now()}`, total: 120 };
const name = await placeOrder(order);

// A token from `weir token` is a JWT, which expires, and signs you in to the console. An API key must stay out of logs.
const jwt = /^eyJ[\w-]*\.[\w-]+\.[\w-]+$/.exec(process.env.WEIR_TOKEN ?? "")?.[0];
const link = `${baseUrl}/console/event?name=${encodeURIComponent(name)}${jwt ? `#token=${jwt}` : ""}`;
console.log(`Placed order ${order.id}. See its event in the console:\n\n${link}\n`);

await import("./billing/main.ts");
