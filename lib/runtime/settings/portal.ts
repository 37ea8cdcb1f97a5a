import { z } from "zod";
import { listOf, text, url } from "./schemas.ts";
import { type ConfigOf, defineGroup } from "./setting.ts";

const hexColor = z
  .string()
  .trim()
  .regex(/^#(?:[\da-f]{3}){1,2}$/i, "must be a hexadecimal colour, such as #6741d9");

/** A host source of a Content-Security-Policy. */
const frameOrigin = z
  .string()
  .regex(
    /^https?:\/\/(?:\*\.)?[a-z\d-]+(?:\.[a-z\d-]+)*(?::(?:\d{1,5}|\*))?$/,
    "must be an origin such as https://app.example.com, https://*.example.com or http://localhost:* (no path, no slash at the end)",
  );

/** How the portal looks, and where it may be embedded. */
export const PORTAL = defineGroup({
  title: "Server: portal",
  settings: {
    name: {
      name: "WEIR_PORTAL_NAME",
      schema: text,
      default: "Webhooks",
      unit: "text",
      description: "Your company's or product's name, as the portal shows it to your customers.",
    },
    logoUrl: {
      name: "WEIR_PORTAL_LOGO_URL",
      schema: url("https:", "http:"),
      unit: "URL",
      description:
        "The image beside the name, and the page's icon. It should suit light and dark backgrounds.",
    },
    color: {
      name: "WEIR_PORTAL_COLOR",
      schema: hexColor,
      unit: "#rrggbb",
      description:
        "The colour of buttons and links. The portal darkens or lightens it to keep text readable.",
    },
    returnUrl: {
      name: "WEIR_PORTAL_RETURN_URL",
      schema: url("https:", "http:"),
      unit: "URL",
      description:
        "The page of your application that the portal links back to, also when a link has expired.",
    },
    frameOrigins: {
      name: "WEIR_PORTAL_FRAME_ORIGINS",
      schema: listOf(frameOrigin),
      unit: "list of origins",
      description:
        "The origins that may embed the portal in a frame. A subdomain or port may be *. If unset, no origin may embed the portal, but `weir start` allows localhost.",
    },
  },
});

/** The values of {@link PORTAL}. */
export type PortalConfig = ConfigOf<typeof PORTAL>;
