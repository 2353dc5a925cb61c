// draw.js URL PASSWORD CHART: opens a chart in Superset, and prints the rows that it has drawn.
const timers = require("node:timers/promises");
const puppeteer = require("puppeteer-core");

const [base, password, chart] = process.argv.slice(2);
const ANIMATION_MS = 5000;

async function draw(page) {
  page.setDefaultTimeout(180_000);
  await page.setViewport({ width: 1360, height: 760 });
  await page.setRequestInterception(true);
  page.on("request", (request) => (request.url().startsWith(`${base}/`) ? request.continue() : request.abort()));

  await page.goto(`${base}/login/`);
  await page.locator("#username").fill("admin");
  await page.locator("#password").fill(password);
  await Promise.all([page.waitForNavigation(), page.keyboard.press("Enter")]);

  const data = page.waitForResponse((response) => response.url().includes("/api/v1/chart/data"));
  await page.goto(`${base}/explore/?slice_id=${chart}`);
  const { result } = await (await data).json();
  await page.waitForSelector(".chart-container canvas");
  console.log(JSON.stringify(result[0].data));

  if (process.env.SCREENSHOT) {
    await timers.setTimeout(ANIMATION_MS);
    await page.screenshot({ path: process.env.SCREENSHOT });
  }
}

async function main() {
  const args = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update",
    "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
  if (process.getuid?.() === 0) args.push("--no-sandbox");

  const browser = await puppeteer.launch({ executablePath: process.env.CHROMIUM, pipe: true, args });
  try {
    await draw(await browser.newPage());
  } finally {
    await browser.close();
  }
}

main();
