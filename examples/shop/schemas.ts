import type { InboxHandlers } from "@weir/sdk";
import type pg from "pg";

import {
  InvoiceCreatedSchema,
  MailSentSchema,
  OrderPlacedSchema,
  OrderShippedSchema,
} from "./gen/shop_pb.ts";

/** A project without the compiler option `isolatedDeclarations` can write `typeof schemas` instead. */
type Schemas = {
  "com.example.shop.order.placed": typeof OrderPlacedSchema;
  "com.example.shop.order.shipped": typeof OrderShippedSchema;
  "com.example.shop.invoice.created": typeof InvoiceCreatedSchema;
  "com.example.shop.mail.sent": typeof MailSentSchema;
};

/** The message in shop.proto for each event that the shop's own services record. */
export const schemas: Schemas = {
  "com.example.shop.order.placed": OrderPlacedSchema,
  "com.example.shop.order.shipped": OrderShippedSchema,
  "com.example.shop.invoice.created": InvoiceCreatedSchema,
  "com.example.shop.mail.sent": MailSentSchema,
};

/** A service's handlers by event type. Its inbox runs each in a transaction, and skips an event that comes again. */
export type Handlers = InboxHandlers<pg.PoolClient, Schemas>;
