import { UNSAFE_NODE } from "#runtime/versions/unsafe-node.ts";

import { type StatusFinding } from "./finding.ts";

/** Warns if this server runs on a Node.js with known vulnerabilities. */
export function checkNode(): StatusFinding[] {
  if (UNSAFE_NODE === undefined) return [];
  return [
    {
      code: "NODE_VULNERABLE",
      status: "warning",
      resource: "",
      title: "A server's Node.js needs a security update",
      ...UNSAFE_NODE,
    },
  ];
}
