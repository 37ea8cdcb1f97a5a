import { isIP } from "node:net";

import { listOf, text, url } from "./schemas.ts";
import { type ConfigOf, defineGroup } from "./setting.ts";

function isCidr(value: string): boolean {
  const [, address = "", bits = ""] = /^([^/%]+)\/(\d{1,3})$/.exec(value) ?? [];
  return isIP(address) !== 0 && Number(bits) <= (isIP(address) === 4 ? 32 : 128);
}

const NETWORKS = listOf(text.refine(isCidr, "must be networks in CIDR notation, such as 10.1.0.0/16"));

/** How servers and workers reach webhooks and protect their secrets. */
export const WEBHOOKS = defineGroup({
  title: "Webhooks",
  settings: {
    secretKeys: {
      name: "WEIR_SECRET_KEYS",
      schema: listOf(text).refine(
        (keys) => keys.every((key) => /^[\w+/-]{43}=?$/.test(key)),
        "must be keys of 32 bytes in base64, such as the output of: openssl rand -base64 32",
      ),
      secret: true,
      unit: "list of keys",
      description:
        "The keys that encrypt the secrets and credentials of webhooks and webhook sources. Use the same keys on every server and worker. The first key encrypts, and every key can decrypt. Workers re-encrypt with the first key within a minute. If unset, no webhook or webhook source can be created.",
    },
    allowedNetworks: {
      name: "WEIR_WEBHOOK_ALLOWED_NETWORKS",
      schema: NETWORKS,
      unit: "list of CIDRs",
      description:
        "Exceptions to the SSRF protection: private or special networks that the operator's webhooks may reach, over http too. If unset, these webhooks reach only public addresses, over https.",
    },
    tenantAllowedNetworks: {
      name: "WEIR_TENANT_ALLOWED_NETWORKS",
      schema: NETWORKS,
      unit: "list of CIDRs",
      description:
        "Exceptions to the SSRF protection: private or special networks that tenants' webhooks may reach, over http too. Tenants can read the responses. If unset, these webhooks reach only public addresses, over https.",
    },
    proxyUrl: {
      name: "WEIR_WEBHOOK_PROXY",
      schema: url("http:", "https:"),
      secret: true,
      protects: true,
      unit: "URL",
      description:
        "An egress proxy for webhook requests. It resolves the host names of the operator's webhooks, so it must block private addresses itself.",
    },
    origin: {
      name: "WEIR_WEBHOOK_ORIGIN",
      advanced: true,
      schema: text.refine(
        (name) => /^[a-z\d.-]{1,253}$/i.test(name),
        "must be a DNS name, such as events.example.com",
      ),
      default: "weir.localhost",
      unit: "DNS name",
      description:
        "The name of this installation in the CloudEvents webhook handshake (WebHook-Request-Origin).",
    },
  },
});

/** The values of {@link WEBHOOKS}. */
export type WebhooksConfig = ConfigOf<typeof WEBHOOKS>;
