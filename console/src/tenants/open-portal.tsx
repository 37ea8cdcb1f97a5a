import { ExternalLink } from "lucide-react";
import { type ComponentProps } from "react";

import { ActionButton } from "../admin/action-button.tsx";
import { api } from "../admin/clients.ts";
import { API_URL } from "../api/environment.ts";
import { useMissingScope } from "../auth/session.ts";

type Props = { readonly tenant: string } & Pick<ComponentProps<typeof ActionButton>, "size" | "variant">;

/** Opens a tenant's portal in a new tab, with a new token. `tenant` is its name. */
export function OpenPortalButton({ tenant, ...button }: Props) {
  return (
    <ActionButton
      {...button}
      icon={ExternalLink}
      scope="tenants.write"
      disabledReason={useMissingScope("events.read")}
      run={() => openPortal(tenant)}
      done="The portal is open for an hour."
    >
      Open portal
    </ActionButton>
  );
}

async function openPortal(parent: string): Promise<void> {
  // A browser allows a new tab only right after a click, so it opens before the token exists.
  const tab = open();
  if (tab === null) throw new Error("The browser blocked the new tab. Allow pop-ups for this site.");
  tab.opener = null;
  try {
    const { portalUrl, urlWarning } = await api.tenants.createTenantToken({
      parent,
      description: "Opened from the console",
    });
    // If the server is unsure of its address, the one that serves this page is known to work.
    tab.location.replace(urlWarning ? `${API_URL}/portal/${new URL(portalUrl).hash}` : portalUrl);
  } catch (error) {
    tab.close();
    throw error;
  }
}
