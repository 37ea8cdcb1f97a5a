import { type PlainEvent, RejectDelivery, type TypedEvent } from "@weir/sdk";
import { markHandled } from "@weir/sdk/outbox";
import type pg from "pg";

import { inTransaction } from "./database.ts";
import type { InvoiceCreated } from "./gen/shop_pb.ts";
import { outbox } from "./outbox.ts";
import type { Schemas } from "./schemas.ts";

/** Hands an invoice to a mail server, and returns its SMTP reply code. */
export type SendMail = (invoice: InvoiceCreated) => number;

/**
 * Mails an invoice, and records that once. The mail itself is outside the transaction, so a crash just before the commit
 * sends it again.
 */
export async function mailInvoice(
  pool: pg.Pool,
  send: SendMail,
  event: TypedEvent<Schemas, PlainEvent>,
): Promise<void> {
  if (event.type !== "com.example.shop.invoice.created") return;
  await inTransaction(pool, async (tx) => {
    if (!(await markHandled(tx, "shop-mail", event))) return;
    const code = send(event.data);
    // Throwing also rolls the mark back, so an operator's retry is handled.
    if (code !== 250) throw new RejectDelivery(`SMTP ${code}`);
    await outbox.record(tx, {
      type: "com.example.shop.mail.sent",
      source: "/mail",
      subject: event.subject,
      data: { invoiceId: event.data.id },
      causedBy: event,
    });
  });
}
