import { ChevronsUpDown, CircleHelp, LogOut, Menu, X } from "lucide-react";
import { useState } from "react";
import { Link, useLocation } from "wouter";

import { type Session } from "../auth/session.ts";
import { signOut } from "../auth/sign-out.ts";
import { useKeys } from "../lib/keys.ts";
import { zone } from "../lib/preferences.ts";
import { useStore } from "../lib/store.ts";
import { Button } from "../ui/button.tsx";
import { Badge } from "../ui/feedback.tsx";
import { Popover } from "../ui/popover.tsx";
import { Time } from "../ui/time.tsx";
import { DisplaySettings } from "./display-settings.tsx";
import { HelpDialog } from "./help.tsx";
import logo from "./logo.svg";
import { ROUTES } from "./routes.ts";

/** The navigation, help and account menu. */
export function Sidebar({ session }: { readonly session: Session }) {
  const [location, navigate] = useLocation();
  const [isHelpOpen, setHelpOpen] = useState(false);
  const [isMenuOpen, setMenuOpen] = useState(false);
  useKeys({
    "?": () => setHelpOpen(true),
    "/": location === "/events" ? undefined : () => navigate("/events"),
  });
  const section = location === "/event" ? "/events" : location;
  const groups = Map.groupBy(
    ROUTES.flatMap(({ path, link }) => (link ? [{ path, ...link }] : [])),
    ({ group }) => group,
  );
  return (
    <aside className="sidebar" aria-label="Sidebar">
      <Link href="/" className="brand">
        <img src={logo} alt="" width={22} height={22} />
        Weir
      </Link>
      <Button
        className="nav-toggle"
        variant="ghost"
        icon={isMenuOpen ? X : Menu}
        aria-expanded={isMenuOpen}
        onClick={() => setMenuOpen(!isMenuOpen)}
      >
        Menu
      </Button>
      <nav aria-label="Pages" data-open={isMenuOpen || undefined}>
        {[...groups].map(([group, links]) => (
          <div key={group} className="nav-group">
            <span className="nav-heading">{group}</span>
            {links.map(({ path, label, icon: Icon }) => (
              <Link
                key={path}
                href={path}
                title={label}
                className="nav-item"
                aria-current={path === section ? "page" : undefined}
                onClick={() => setMenuOpen(false)}
              >
                <Icon />
                {label}
              </Link>
            ))}
          </div>
        ))}
      </nav>
      <div className="sidebar-footer">
        <button type="button" className="nav-item help-button" onClick={() => setHelpOpen(true)}>
          <CircleHelp />
          <span className="grow">Help</span>
          <kbd aria-hidden>?</kbd>
        </button>
        <Account session={session} />
      </div>
      {isHelpOpen && <HelpDialog onClose={() => setHelpOpen(false)} />}
    </aside>
  );
}

function Account({ session }: { readonly session: Session }) {
  const { subject, name = subject, scopes, expiresAt } = session;
  const chosenZone = useStore(zone);
  const trigger = (
    <button type="button" className="nav-item account">
      <span className="visually-hidden">Account and settings: </span>
      <span className="avatar" aria-hidden>
        {Array.from(name)[0]}
      </span>
      <span className="grow truncate">
        {name}
        <small>{chosenZone === "utc" ? "Times in UTC" : "Local time"}</small>
      </span>
      <ChevronsUpDown />
    </button>
  );
  return (
    <Popover label="Account and settings" trigger={trigger}>
      {() => (
        <div className="stack account-panel">
          <div>
            <strong>{name}</strong>
            {name !== subject && <p className="muted">Principal: {subject}</p>}
            <p className="muted">
              Token expiry: {expiresAt === Infinity ? "never" : <Time value={expiresAt} relative />}
            </p>
          </div>
          <div className="row wrap">
            {scopes.map((scope) => (
              <Badge key={scope}>{scope}</Badge>
            ))}
          </div>
          <DisplaySettings />
          <Button icon={LogOut} onClick={signOut}>
            Sign out
          </Button>
        </div>
      )}
    </Popover>
  );
}
