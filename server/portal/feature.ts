import { type PortalConfig } from "#runtime/settings/portal.ts";
import { openBuiltFiles } from "../web-apps/files.ts";
import { createWebAppRoutes, type WebApp } from "../web-apps/routes.ts";
import { type ServerContext } from "../context.ts";
import { type FeatureParts } from "../feature.ts";

/** Serves the portal, in which tenants manage their own webhooks. */
export function portalFeature({ config: { portal } }: ServerContext): FeatureParts {
  const app: WebApp = {
    name: "portal",
    page: "portal.html",
    head: brandTags(portal),
    imageOrigins: portal.logoUrl === undefined ? [] : [new URL(portal.logoUrl).origin],
    frameOrigins: portal.frameOrigins ?? [],
  };
  return { httpRoutes: createWebAppRoutes(app, openBuiltFiles()) };
}

/** The browser and the portal's script both read these, so the first paint already has the operator's brand. */
function brandTags({ name, logoUrl, color, returnUrl }: PortalConfig): string {
  return [
    `<meta name="application-name" content="${escapeHtml(name)}">`,
    color && `<meta name="theme-color" content="${color}">`,
    logoUrl && `<link rel="icon" href="${escapeHtml(logoUrl)}">`,
    returnUrl && `<link rel="home" href="${escapeHtml(returnUrl)}">`,
  ].join("");
}

function escapeHtml(text: string): string {
  return text.replaceAll(/["&<>]/g, (character) => `&#${character.codePointAt(0)};`);
}
