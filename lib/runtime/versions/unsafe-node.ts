import { requiredUpgrade } from "./safe.ts";

/** What is wrong with a Node.js, and what to do about it. Both are complete sentences. */
export interface UnsafeNode {
  readonly message: string;
  readonly remedy: string;
}

const upgrade = requiredUpgrade("Node.js", process.versions.node);

/** Set if this process runs on a Node.js with known vulnerabilities. */
export const UNSAFE_NODE: UnsafeNode | undefined =
  upgrade === undefined
    ? undefined
    : {
        message: `Node.js ${process.versions.node} has known vulnerabilities.`,
        remedy: `Install the newest release of Node.js ${parseInt(upgrade)}, at least ${upgrade}, and restart Weir. See docs/operating/security-updates.md.`,
      };
