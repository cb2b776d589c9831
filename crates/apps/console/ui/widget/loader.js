// The script that a company adds to its pages: the widget's frame, and `window.Antiphon`. It is served as written.
//
// The embed code imports it, and passes its own tag to `_adopt`. It also works as the `src` of a tag.
(() => {
  /** @type {{Antiphon?: any}} */
  const page = /** @type {object} */ (window);
  const first = document.currentScript;
  const adoptOwnTag = () => first instanceof HTMLScriptElement && page.Antiphon._adopt(first, first.src);
  // A page can include the script twice, a slow site can deliver it late, and Turbo runs it again for each new body.
  if (page.Antiphon?._adopt) return adoptOwnTag();

  const LOGOUT_KEY = "antiphon.logout";
  const STORAGE_PREFIX = "antiphon.widget.";
  const TITLE_BADGE = /^\(\d+\) 💬 ?/;
  const FRAME_WAIT_MS = 5_000;
  const LOGOUT_WAIT_MS = 1_000;
  const phone = matchMedia("(max-width: 480px), (max-height: 480px)");
  const frame = document.createElement("iframe");
  const events = new EventTarget();
  const observer = new MutationObserver(syncSoon);
  const tagObserver = new MutationObserver(sync);
  const queued = Array.isArray(page.Antiphon) ? page.Antiphon : [];
  /** The origins that can serve the frame. @type {Set<string>} */
  const hosts = new Set();
  let origin = "";
  let frameTimer = 0;
  let script = document.createElement("script");
  /** @type {Record<string, string>} */
  const settings = {};
  let mounted = "";
  let isSyncDue = false;
  let logoutMs = readLogoutMs();
  let isConnected = false;
  let isReady = false;
  let lastSent = "";
  let unread = 0;
  let layout = { isOpen: false, fillsWindow: false, style: {} };
  /** @type {boolean | undefined} */
  let pendingToggle;
  /** @type {Element | null} */
  let opener = null;

  /** @param {object} message */
  const post = (message) => frame.contentWindow?.postMessage(message, origin);
  /** @param {string} name @param {object} [detail] */
  const emit = (name, detail) => events.dispatchEvent(new CustomEvent(name, { detail }));

  /** Storage can be forbidden or full. @template T @param {string} area @param {(storage: Storage) => T} use */
  function withStorage(area, use) {
    try {
      return use(area === "sessionStorage" ? sessionStorage : localStorage);
    } catch {
      return undefined;
    }
  }

  function readLogoutMs() {
    return Number(withStorage("localStorage", (storage) => storage.getItem(LOGOUT_KEY))) || 0;
  }

  /** Waits, so that a script that undoes each change, such as a consent manager, cannot freeze the page. */
  function syncSoon() {
    if (isSyncDue) return;
    isSyncDue = true;
    setTimeout(() => {
      isSyncDue = false;
      sync();
    }, 50);
  }

  /** Keeps the frame in the page, its options current, and the unread count in the title. */
  function sync() {
    const account = script.dataset.account ?? "";
    const path = `/widget?${new URLSearchParams({ account, origin: location.origin })}`;
    if (!document.body || !origin) return;
    for (const node of [document, document.documentElement]) observer.observe(node, { childList: true });
    if (document.head) observer.observe(document.head, { childList: true, subtree: true, characterData: true });
    tagObserver.observe(script, { attributes: true });
    if (!frame.isConnected || mounted !== path) mount(path, mountOrder());

    const pageUrl = location.origin + location.pathname + (/^#!?\/[^?&=]*/.exec(location.hash) ?? "");
    const options = { ...script.dataset, ...settings, pageUrl, logoutMs, fullScreen: phone.matches };
    if (isConnected && JSON.stringify(options) !== lastSent) {
      lastSent = JSON.stringify(options);
      post({ ...options, type: "configure" });
    }
    const title = `${unread > 0 ? `(${unread}) 💬 ` : ""}${document.title.replace(TITLE_BADGE, "")}`.trim();
    if (title !== document.title.trim()) document.title = title;
  }

  /** Ends where it starts, because on a slow link every origin seems silent, and the last one may have failed. */
  function mountOrder() {
    const others = [...hosts].filter((host) => host !== origin);
    return others.length > 0 ? [origin, ...others, origin] : [origin];
  }

  /** Loads the frame from the first origin, and from the next if it stays silent. @param {string} path @param {string[]} origins */
  function mount(path, [next = "", ...others]) {
    clearTimeout(frameTimer);
    if (others.length > 0) frameTimer = setTimeout(() => mount(path, others), FRAME_WAIT_MS);
    origin = next;
    mounted = path;
    isConnected = false;
    layout.style = {};
    layout.fillsWindow = false;
    frame.remove();
    // The frame stays hidden until it reports a size, which it cannot do on an origin that is not allowed.
    frame.style.cssText =
      "all:initial;display:none;position:fixed;z-index:2147483000;max-width:100%;max-height:100%;color-scheme:light dark";
    Object.assign(frame, { title: "Chat", allow: "autoplay; microphone", src: origin + path });
    // Beside the body, the frame survives when the page replaces or morphs it.
    document.documentElement.append(frame);
  }

  /** Starts with a new frame, which has nothing in memory. */
  function restart() {
    const latestMs = readLogoutMs();
    if (latestMs > logoutMs) forget(latestMs);
    frame.remove();
    sync();
  }

  /** The next frame deletes whatever was stored before this time. @param {number} atMs */
  function forget(atMs) {
    logoutMs = atMs;
    pendingToggle = undefined;
    for (const name of ["identity", "name", "email"]) {
      delete script.dataset[name];
      delete settings[name];
    }
    setUnread(0);
  }

  /** @param {number} count */
  function setUnread(count) {
    if (count === unread) return;
    unread = count;
    emit("unread", { count });
  }

  function place() {
    Object.assign(frame.style, { top: "auto" }, layout.style);
    // On iOS, the keyboard covers the page instead of resizing it.
    if (layout.fillsWindow && visualViewport && visualViewport.scale < 1.01)
      Object.assign(frame.style, { top: `${visualViewport.offsetTop}px`, height: `${visualViewport.height}px` });
  }

  /** @param {boolean} open */
  function toggle(open) {
    if (open && document.activeElement !== frame) opener = document.activeElement;
    pendingToggle = isConnected ? undefined : open;
    if (isConnected) post({ type: "toggle", open });
  }

  /** @type {Record<string, (message: any) => void>} */
  const handlers = {
    ready() {
      clearTimeout(frameTimer);
      isConnected = true;
      lastSent = "";
      sync();
      if (pendingToggle !== undefined) toggle(pendingToggle);
    },
    layout(next) {
      const wasOpen = layout.isOpen;
      layout = next;
      frame.title = next.title;
      place();
      if (!isReady) {
        isReady = true;
        emit("ready");
      }
      if (next.isOpen === wasOpen) return;
      if (next.isHidden && document.activeElement === frame && opener instanceof HTMLElement) opener.focus();
      emit(next.isOpen ? "open" : "close");
    },
    unread({ count }) {
      setUnread(count);
      sync();
    },
    loggedOut: restart,
    event: ({ name, detail }) => emit(name, detail),
    sites({ urls }) {
      for (const url of urls) hosts.add(url);
    },
    // These two carry a chat from one site's frame to another's, and stand in for storage that the browser blocks.
    read({ area }) {
      const entries = withStorage(area, Object.entries) ?? [];
      post({ type: "stored", area, entries: entries.filter(([key]) => key.startsWith(STORAGE_PREFIX)) });
    },
    write({ area, key, value }) {
      if (!key.startsWith(STORAGE_PREFIX)) return;
      withStorage(area, (storage) => (value === null ? storage.removeItem(key) : storage.setItem(key, value)));
    },
  };

  /** @type {Record<string, (...values: any[]) => unknown>} */
  const api = {
    open: () => toggle(true),
    close: () => toggle(false),
    toggle: () => toggle(!(pendingToggle ?? layout.isOpen)),
    configure(changes) {
      for (const [name, value] of Object.entries(changes ?? {})) settings[name] = String(value ?? "");
      sync();
    },
    identify(who) {
      const { identity, name, email } = typeof who === "string" ? { identity: who } : (who ?? {});
      api.configure?.({ identity, name, email });
    },
    logout() {
      forget(Math.max(Date.now(), logoutMs + 1));
      withStorage("localStorage", (storage) => storage.setItem(LOGOUT_KEY, String(logoutMs)));
      if (!isConnected) return restart();
      // The frame tells the cluster before it is replaced, because the page may leave before a new one loads.
      isConnected = false;
      // A page that leaves can drop the message, so this width tells the frame too.
      Object.assign(frame.style, { visibility: "hidden", width: "1px" });
      post({ type: "logout" });
      frameTimer = setTimeout(restart, LOGOUT_WAIT_MS);
    },
    on(name, listener) {
      events.addEventListener(name, listener);
      if (name === "ready" && isReady) listener(new CustomEvent(name));
    },
    off: (name, listener) => events.removeEventListener(name, listener),
    push([method, ...values]) {
      try {
        if (!Object.hasOwn(api, method)) throw new TypeError(`Antiphon has no method ${method}`);
        api[method]?.(...values);
      } catch (error) {
        reportError(error);
      }
    },
    _adopt(tag, source) {
      script = tag;
      origin ||= new URL(source).origin;
      for (const host of script.dataset.hosts?.split(" ") ?? []) hosts.add(host);
      for (const notice of document.querySelectorAll("#antiphon-unavailable")) notice.remove();
      for (const call of queued.splice(0)) api.push?.(call);
      sync();
      return true;
    },
  };

  addEventListener("message", ({ origin: sender, source, data }) => {
    if (sender === origin && source === frame.contentWindow) handlers[data.type]?.(data);
  });
  addEventListener("storage", ({ key, newValue }) => {
    if (key === LOGOUT_KEY && newValue) restart();
    else if (isConnected && key?.startsWith(STORAGE_PREFIX)) post({ type: "changed", key, value: newValue });
  });
  // A page from the back-forward cache has missed messages, and perhaps a logout.
  addEventListener("pageshow", ({ persisted }) => persisted && restart());
  // Back must not change the page behind a panel that covers it without showing that page.
  addEventListener("popstate", () => phone.matches && layout.isOpen && toggle(false));
  // A single-page app changes its address silently.
  setInterval(sync, 1_000);
  for (const name of ["DOMContentLoaded", "blur"]) addEventListener(name, sync);
  for (const name of ["resize", "scroll"]) visualViewport?.addEventListener(name, place);
  phone.addEventListener("change", sync);

  page.Antiphon = api;
  adoptOwnTag();
})();
