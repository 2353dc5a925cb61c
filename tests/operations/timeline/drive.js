// Uses the page as people do, and fails at the first thing that is not as it should be.
"use strict";
const assert = require("node:assert");
const { pathToFileURL } = require("node:url");
const puppeteer = require("puppeteer-core");

const [file, work, executablePath] = process.argv.slice(2);
const address = pathToFileURL(file).href;
const FRAMES = 60;

const checks = {
  async "opens at the violation, and says what it is"(page) {
    const { at, property } = await page.evaluate(() => run.violation);
    const view = await viewOf(page);
    assert(view.from < at && at < view.to, `${at} is not between ${view.from} and ${view.to}`);
    assert((await page.title()).includes(property));
    const verdict = await page.$eval("#verdict", (verdict) => verdict.innerText);
    assert(verdict.includes(property) && verdict.includes(await page.evaluate(() => run.violation.witness.replace(/\s+/g, " ").slice(0, 30))));
    assert((await page.$$("#before button")).length > 0, "nothing is told of what happened before");
  },

  async "keeps text from being markup"(page) {
    const strangers = await page.evaluate(() => document.querySelectorAll("img, iframe, a, object, link").length);
    assert.equal(strangers, 0);
  },

  async "moves, zooms and selects by keyboard alone"(page) {
    const press = async (key) => { await page.keyboard.press(key); return viewOf(page); };
    const before = await viewOf(page);
    const closer = await press("+");
    assert(closer.to - closer.from < before.to - before.from, "+ zooms in");
    assert((await press("ArrowLeft")).from < closer.from, "the arrow moves");
    const whole = await press("0");
    assert(whole.from <= 0 && whole.to >= await page.evaluate(() => run.ends_at), "0 shows everything");
    const { selected } = await press("n");
    assert(selected >= 0, "N selects something");
    const text = await page.$eval("#event-text", (text) => text.innerText);
    assert(text.includes(await page.evaluate(() => textOf(view.selected))), `"${text}" tells what is selected`);
    assert((await press("n")).selected > selected, "N goes on");
    assert.equal((await press("p")).selected, selected, "P goes back");
    assert.equal((await press("Escape")).selected, -1);
    const { from, to } = await press("v");
    assert.deepEqual([from, to], [before.from, before.to], "V goes back to the violation");
  },

  async "finds what somebody looks for"(page) {
    const word = await page.evaluate(() => textOf(Math.floor(run.count / 3)));
    await page.keyboard.press("/");
    await page.keyboard.type(word);
    const count = await page.evaluate(() => found.length);
    assert(count > 0, `"${word}" is found`);
    assert((await page.$eval("#found", (output) => output.textContent)).startsWith(count.toLocaleString("en")));
    await page.keyboard.press("Enter");
    assert.equal(await page.evaluate(() => textOf(view.selected)), word);
    await page.$eval("#query", (query) => { query.value = ""; query.dispatchEvent(new Event("input")); });
    await page.keyboard.press("Escape");
    assert.equal(await page.evaluate(() => document.activeElement.id), "chart", "Escape leaves the search");
  },

  async "hides what is switched off"(page) {
    const shownOf = (kind) => page.evaluate((kind) => shown.filter((isShown, event) => isShown && run.kind[event] === KIND[kind]).length, kind);
    assert(await shownOf("operation") > 0);
    const box = await page.evaluateHandle(() => [...document.querySelectorAll("#kinds label")].find((label) => label.textContent === "Operations"));
    await box.click();
    assert.equal(await shownOf("operation"), 0);
    await box.click();
    assert(await shownOf("operation") > 0);
  },

  async "tells what is under the pointer"(page) {
    const place = await page.evaluate(() => {
      const row = layout.rows.find((row) => row.style === "bar" && touched(row, view.from, view.to)[1] > touched(row, view.from, view.to)[0]);
      const event = row.events[touched(row, view.from, view.to)[0]];
      const box = document.getElementById("chart").getBoundingClientRect();
      const x = (Math.max(GUTTER, xOf(run.starts[event])) + Math.min(width, xOf(run.ends[event]))) / 2;
      return { x: box.left + x, y: box.top + row.y + row.height / 2, event };
    });
    await page.mouse.click(place.x, place.y);
    assert.equal((await viewOf(page)).selected, place.event);
  },

  async "shows the same again at the same address"(page) {
    await page.keyboard.press("+");
    await new Promise((done) => setTimeout(done, 300));
    const [before, link] = [await viewOf(page), page.url()];
    assert(link.includes("#t="));
    await page.goto("about:blank");
    await page.goto(link);
    const after = await viewOf(page);
    assert.equal(after.selected, before.selected);
    const off = Math.abs(after.from - before.from) / (before.to - before.from);
    assert(off < 0.01, `the view is off by ${off} of its width`);
  },

  async "has a name for everything that can be used"(page) {
    const tree = await page.accessibility.snapshot({ interestingOnly: true });
    const nameless = [];
    const visit = (node) => {
      if (/button|checkbox|combobox|searchbox|application/.test(node.role) && !node.name) nameless.push(node);
      node.children?.forEach(visit);
    };
    visit(tree);
    assert.deepEqual(nameless, []);
  },

  async "can be zoomed all the time"(page) {
    const times = await page.evaluate(async (frames) => {
      lookAtAll();
      const frame = () => new Promise(requestAnimationFrame);
      const times = [];
      for (let turn = 0; turn < frames; turn++) {
        zoom(turn < frames / 2 ? 0.75 : 1 / 0.75, run.ends_at * 0.7);
        const begin = performance.now();
        paint();
        times.push(performance.now() - begin);
        await frame();
      }
      return times.sort((one, other) => one - other);
    }, FRAMES);
    const [median, worst] = [times[FRAMES / 2], times[FRAMES - 1]];
    console.log(`${await page.evaluate(() => run.count)} events: a frame takes ${median.toFixed(1)} ms, ${worst.toFixed(1)} ms at most`);
  },
};

function viewOf(page) { return page.evaluate(() => ({ from: view.from, to: view.to, selected: view.selected })); }

async function main() {
  // The browser is to look nothing up anywhere; as root it does not start with its sandbox.
  const args = ["--host-resolver-rules=MAP * ~NOTFOUND", "--disable-quic", ...(process.getuid() === 0 ? ["--no-sandbox"] : [])];
  const browser = await puppeteer.launch({ executablePath, userDataDir: `${work}/profile`, pipe: true, args });
  const page = await browser.newPage();
  const wrong = [];
  page.on("pageerror", (error) => wrong.push(error.stack ?? String(error)));
  page.on("console", (message) => { if (message.type() === "error") wrong.push(message.text()); });
  page.on("dialog", (dialog) => { wrong.push(`somebody's text runs: ${dialog.message()}`); dialog.dismiss(); });
  page.on("request", (request) => { if (!request.url().startsWith(address) && request.url() !== "about:blank") wrong.push(`loads ${request.url()}`); });
  await page.setViewport({ width: 1366, height: 700 });
  try {
    const begin = performance.now();
    await page.goto(address);
    console.log(`opened after ${(performance.now() - begin).toFixed(0)} ms`);
    for (const [name, check] of Object.entries(checks)) {
      await check(page).catch((error) => { throw new Error(`the page ${name}: no`, { cause: error }); });
      assert.deepEqual(wrong, [], `the page ${name}, but`);
      console.log(`the page ${name}`);
    }
  } finally {
    await browser.close();
  }
}

main().catch((error) => { console.error(error); process.exitCode = 1; });
