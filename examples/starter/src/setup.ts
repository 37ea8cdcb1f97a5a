import { weir } from "./weir.ts";

// A subscription collects events only from its creation on, so run this before the services.
await weir.ensureSubscription("invoices", { filter: 'type = "com.acme.order.placed"' }, { update: true });
console.log("Setup is complete.");
