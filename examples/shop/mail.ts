import { RejectDelivery } from "@weir/sdk";

import type { InvoiceCreated } from "./gen/shop_pb.ts";
import type { Handlers } from "./schemas.ts";

/** Hands an invoice to a mail server, and returns its SMTP reply code. */
export type SendMail = (invoice: InvoiceCreated) => number;

/**
 * Mails an invoice, and records that once. The mail itself is outside the transaction, so a crash just before the commit
 * sends it again.
 */
export function mailWith(send: SendMail): Handlers {
  return {
    "com.example.shop.invoice.created": async ({ data, subject }, { record }) => {
      const code = send(data);
      // Throwing rolls the transaction back, so an operator's retry is handled.
      if (code !== 250) throw new RejectDelivery(`SMTP ${code}`);
      await record({
        type: "com.example.shop.mail.sent",
        source: "/mail",
        subject,
        data: { invoiceId: data.id },
      });
    },
  };
}
