// An OpenID Connect provider on loopback, from the library oidc-provider. Any name signs in, without a password.

import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";

import { atEnd } from "./harness.mjs";

const { default: Provider } = await import(createRequire(import.meta.url).resolve("oidc-provider"));

export const AUDIENCE = "urn:highwater";

/** Serves on a free port until the test ends, and returns the origin. */
export async function listen(handler) {
  const server = createServer(handler).listen(0, "127.0.0.1");
  await once(server, "listening");
  atEnd(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${server.address().port}`;
}

function page(body) {
  return `<!doctype html><link rel="icon" href="data:,"><title>Provider</title>${body}`;
}

export class IdentityProvider {
  /** The lifetime of the next tokens. */
  seconds = 600;
  isDown = false;
  /** The type of each successful grant. */
  grants = [];
  #key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" });
  #provider;

  async start() {
    this.issuer = await listen((request, response) => {
      if (this.isDown) response.writeHead(503).end();
      else if (request.url.startsWith("/interaction/")) this.#interact(request, response);
      else this.#provider.callback()(request, response);
    });
    this.#configure([]);
  }

  /** Registers a console as the only client. */
  register(address, client) {
    this.#configure([{ redirect_uris: [address], post_logout_redirect_uris: [address], ...client }]);
  }

  findRefreshToken(value) {
    return this.#provider.RefreshToken.find(value);
  }

  #configure(clients) {
    const lifetime = () => this.seconds;
    this.#provider = new Provider(this.issuer, {
      clients,
      jwks: { keys: [this.#key] },
      cookies: { keys: ["test"], long: { sameSite: "lax" } },
      pkce: { required: () => true },
      ttl: { AccessToken: lifetime, IdToken: lifetime, RefreshToken: 900, Grant: 900, Interaction: 900, Session: 900 },
      findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub }) }),
      issueRefreshToken: (_, client) => client.grantTypeAllowed("refresh_token"),
      rotateRefreshToken: true,
      renderError(context, error) {
        context.body = error;
      },
      features: {
        devInteractions: { enabled: false },
        revocation: { enabled: true },
        resourceIndicators: { getResourceServerInfo: () => ({ scope: "kafka", accessTokenFormat: "jwt" }) },
        rpInitiatedLogout: {
          logoutSource(context, form) {
            context.body = page(`${form}<button form="op.logoutForm" name="logout" value="yes">Leave</button>`);
          },
        },
      },
    });
    this.#provider.on("grant.success", (context) => this.grants.push(context.oidc.params.grant_type));
  }

  async #interact(request, response) {
    const accountId = new URL(request.url, this.issuer).searchParams.get("name");
    if (accountId === null) {
      response.setHeader("Content-Type", "text/html");
      return response.end(page('<form><input name="name" aria-label="Account"><button>Enter</button></form>'));
    }

    const finish = (result) => this.#provider.interactionFinished(request, response, result);
    if (accountId === "") return finish({ error: "access_denied", error_description: "<b>no account</b>" });

    const { params } = await this.#provider.interactionDetails(request, response);
    const grant = new this.#provider.Grant({ accountId, clientId: params.client_id });
    grant.addOIDCScope("openid");
    grant.addResourceScope(AUDIENCE, "kafka");
    return finish({ login: { accountId }, consent: { grantId: await grant.save() } });
  }
}
