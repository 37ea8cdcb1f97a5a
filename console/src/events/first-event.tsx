import "./first-event.css";

import { useQuery } from "@connectrpc/connect-query";
import { LoaderCircle } from "lucide-react";
import { useEffect } from "react";
import { Link } from "wouter";

import { SearchService, Summary } from "#sdk/index.ts";
import { queryClient } from "../api/client.ts";
import { API_URL } from "../api/environment.ts";
import { SendButton } from "../event/send-button.tsx";
import { CodeBlock } from "../ui/details.tsx";

const COMMAND = `curl ${API_URL}/v1/events \\
  -H "Authorization: Bearer $TOKEN" \\
  -H 'Content-Type: application/cloudevents+json' \\
  -d '{"specversion": "1.0", "id": "order-1", "source": "/shop",
       "type": "com.example.order.placed", "data": {"total": 42},
       "time": "'"$(date -u +%Y-%m-%dT%H:%M:%SZ)"'"}'`;

/** Explains how to send a first event, and refreshes the page when one arrives. */
export function FirstEventGuide() {
  const { data } = useQuery(
    SearchService.method.searchEvents,
    { pageSize: 1, summaries: [Summary.NONE] },
    { refetchInterval: 2000 },
  );
  const hasArrived = data !== undefined && data.events.length > 0;
  useEffect(() => {
    if (hasArrived) void queryClient.invalidateQueries();
  }, [hasArrived]);
  return (
    <div className="first-event">
      <div className="stack">
        <div>
          <h2>Send your first event</h2>
          <p className="muted">
            Weir is running and has no events yet. It accepts CloudEvents over HTTP, Connect and gRPC.
          </p>
        </div>
        <p>
          Set <code>TOKEN</code> to an <Link href="/keys">API key</Link> with the <code>events.write</code>{" "}
          scope, and run this command. For a local installation, <code>weir token</code> prints a token (in a
          clone, <code>npm run token</code>
          ).
        </p>
        <CodeBlock label="Command" text={COMMAND} />
        <div className="row spread">
          <SendButton variant="primary" />
          <span className="row muted">
            <LoaderCircle className="spin" /> Waiting for an event
          </span>
        </div>
      </div>
    </div>
  );
}
