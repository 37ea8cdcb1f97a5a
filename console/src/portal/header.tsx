import { ArrowLeft, Settings2 } from "lucide-react";
import { use } from "react";
import { Link, useLocation } from "wouter";

import { APP_NAME } from "../api/environment.ts";
import { DisplaySettings } from "../shell/display-settings.tsx";
import { Button } from "../ui/button.tsx";
import { Badge } from "../ui/feedback.tsx";
import { Popover } from "../ui/popover.tsx";
import { AccountContext } from "./account.tsx";
import { Brand, RETURN_URL } from "./brand.tsx";
import { IS_EMBEDDED } from "./link.ts";

/** The first path of a section is its link. */
const SECTIONS = [
  { label: "Endpoints", paths: ["/", "/endpoint", "/edit"] },
  { label: "Deliveries", paths: ["/deliveries", "/delivery"] },
  { label: "Events", paths: ["/events", "/event"] },
  { label: "Reference", paths: ["/reference"] },
] as const;

/** The navigation. In a frame it leaves the brand, the account and the way back to the page around it. */
export function Header() {
  const [current] = useLocation();
  const { label: account, isReadOnly } = use(AccountContext);
  return (
    <header className="portal-header" data-embedded={IS_EMBEDDED || undefined}>
      {!IS_EMBEDDED && <Brand />}
      <nav aria-label="Pages">
        {SECTIONS.map(({ label, paths }) => (
          <Link
            key={label}
            href={paths[0]}
            aria-current={paths.some((path) => path === current) ? "page" : undefined}
          >
            {label}
          </Link>
        ))}
      </nav>
      <div className="row">
        {!IS_EMBEDDED && <span className="muted truncate">{account}</span>}
        {isReadOnly && <Badge>Read-only</Badge>}
        <Popover label="Settings" trigger={<Button variant="ghost" icon={Settings2} aria-label="Settings" />}>
          {() => (
            <div className="stack account-panel">
              <DisplaySettings />
            </div>
          )}
        </Popover>
        {!IS_EMBEDDED && RETURN_URL && (
          <a className="button button-default" href={RETURN_URL} aria-label={`Back to ${APP_NAME}`}>
            <ArrowLeft />
            Back
          </a>
        )}
      </div>
    </header>
  );
}
