import { placeOrder } from "./orders.ts";

// Takes one order from the command line. A web shop would call placeOrder from a route.
const [id, total] = process.argv.slice(2);
if (!id || !total) throw new Error("Give the order's id and total, as in: npm run shop A-17 120");

await placeOrder({ id, total: Number(total) });
console.log(`Placed order ${id}.`);
