import {
  BookOpen,
  Building2,
  Eraser,
  Gauge,
  History,
  Import,
  Inbox,
  KeyRound,
  Layers,
  ListFilter,
  type LucideIcon,
  MailWarning,
  Shapes,
  Webhook,
} from "lucide-react";
import { type ComponentType, lazy } from "react";

import { type Scope } from "../auth/session.ts";

/** A page. What it shows, such as a resource name, is in the query string. */
export interface PageRoute {
  readonly path: string;
  readonly page: ComponentType;
  /** The scope without which the page has nothing to show, if there is one. */
  readonly scope?: Scope;
  /** Whether a narrow form of that scope is enough. */
  readonly orNarrow?: boolean;
  readonly link?: {
    readonly label: string;
    readonly icon: LucideIcon;
    readonly group: "Explore" | "Operate";
  };
}

/** Every page, in the order of the navigation. */
export const ROUTES: readonly PageRoute[] = [
  {
    path: "/",
    page: lazy(() => import("../overview/page.tsx")),
    scope: "events.read",
    link: { label: "Overview", icon: Gauge, group: "Explore" },
  },
  {
    path: "/events",
    page: lazy(() => import("../events/page.tsx")),
    scope: "events.read",
    orNarrow: true,
    link: { label: "Events", icon: ListFilter, group: "Explore" },
  },
  { path: "/event", page: lazy(() => import("../event/page.tsx")), scope: "events.read", orNarrow: true },
  {
    path: "/event-types",
    page: lazy(() => import("../event-types/page.tsx")),
    scope: "events.read",
    link: { label: "Event types", icon: Shapes, group: "Explore" },
  },
  {
    path: "/api",
    page: lazy(() => import("../api-reference/page.tsx")),
    link: { label: "API reference", icon: BookOpen, group: "Explore" },
  },
  {
    path: "/subscriptions",
    page: lazy(() => import("../subscriptions/page.tsx")),
    scope: "subscriptions.read",
    link: { label: "Subscriptions", icon: Webhook, group: "Operate" },
  },
  {
    path: "/sources",
    page: lazy(() => import("../sources/page.tsx")),
    scope: "sources.read",
    link: { label: "Inbound webhooks", icon: Import, group: "Operate" },
  },
  {
    path: "/tenants",
    page: lazy(() => import("../tenants/page.tsx")),
    scope: "tenants.read",
    link: { label: "Tenants", icon: Building2, group: "Operate" },
  },
  {
    path: "/dead-letters",
    page: lazy(() => import("../dead-letters/page.tsx")),
    scope: "admin.read",
    link: { label: "Dead letters", icon: MailWarning, group: "Operate" },
  },
  {
    path: "/consumers",
    page: lazy(() => import("../consumers/page.tsx")),
    link: { label: "Consumers", icon: Layers, group: "Operate" },
  },
  {
    path: "/outboxes",
    page: lazy(() => import("../outboxes/page.tsx")),
    scope: "admin.read",
    link: { label: "Outboxes", icon: Inbox, group: "Operate" },
  },
  {
    path: "/erasures",
    page: lazy(() => import("../erasures/page.tsx")),
    scope: "events.erase",
    link: { label: "Erasures", icon: Eraser, group: "Operate" },
  },
  {
    path: "/keys",
    page: lazy(() => import("../keys/page.tsx")),
    scope: "keys.read",
    link: { label: "Keys", icon: KeyRound, group: "Operate" },
  },
  {
    path: "/audit",
    page: lazy(() => import("../audit/page.tsx")),
    scope: "admin.read",
    link: { label: "Audit log", icon: History, group: "Operate" },
  },
];
