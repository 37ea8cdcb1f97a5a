import { create } from "@bufbuild/protobuf";
import { createContext, type ReactNode, use } from "react";

import { type Webhook, WebhookFormat, WebhookSchema } from "#gen/weir/v1/subscription_pb.ts";

/** Whose portal this is, and what the link allows. */
export interface Account {
  /** "tenants/{tenant}". */
  readonly name: string;
  readonly label: string;
  readonly isReadOnly: boolean;
  readonly maxEndpoints: number;
  /** What an endpoint that is added here gets, unless it is for a chat tool. */
  readonly defaults: Webhook;
}

/** The operator's defaults, with the format that the portal chooses if they have none. */
export function portalDefaults(defaults: Webhook = create(WebhookSchema)): Webhook {
  return { ...defaults, format: defaults.format || WebhookFormat.JSON };
}

/** The account of the open link. */
export const AccountContext = createContext<Account>({
  name: "",
  label: "",
  isReadOnly: true,
  maxEndpoints: 0,
  defaults: portalDefaults(),
});

/** Shows its children unless the link is read-only. */
export function IfWritable({ children }: { readonly children: ReactNode }) {
  return use(AccountContext).isReadOnly ? null : children;
}
