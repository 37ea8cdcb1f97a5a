import { CircleAlert, TriangleAlert } from "lucide-react";
import { useState } from "react";
import { Link } from "wouter";

import { formatCount } from "../lib/format.ts";
import { Button } from "../ui/button.tsx";
import { Panel } from "../ui/panel.tsx";
import { Advice, type Problem } from "./findings.tsx";

const MAX_ROWS = 8;

/** Problems with their advice and links to their pages, the most serious first. */
export function Attention({ problems }: { readonly problems: readonly Problem[] }) {
  const [limit, setLimit] = useState(MAX_ROWS);
  const hidden = problems.length - limit;
  return (
    <Panel
      flush
      className="overview-problems"
      title="Needs attention"
      actions={
        hidden > 0 && (
          <Button size="small" onClick={() => setLimit(Infinity)}>
            Show {formatCount(hidden)} more
          </Button>
        )
      }
    >
      <ul className="overview-findings">
        {problems.slice(0, limit).map(({ tone, finding, href: target }) => (
          <li key={finding.code + finding.resource}>
            {tone === "danger" ? (
              <CircleAlert className="text-danger" />
            ) : (
              <TriangleAlert className="text-warning" />
            )}
            <Link href={target}>{finding.title}</Link>
            <p className="muted">
              <Advice finding={finding} />
            </p>
          </li>
        ))}
      </ul>
    </Panel>
  );
}
