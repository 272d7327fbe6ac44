// Ranks the sections of the manual for a query with BM25. This is not a module, so that it also loads from a file.
"use strict";

class ManualSearch {
  static STOP_WORDS = new Set(`a able am an and anymore are be but could do does for from how i in into is it me my of on or please possible
    should that the there this to unable using via want way we what when where which why with would`.split(/\s+/));
  // A task's page has the weight 1. It ranks above the reference, and both rank above the pages for developers.
  static CHAPTER_WEIGHTS = { Reference: 0.75, Develop: 0.55 };
  static SPECIAL_PAGES = /^(drivers|gateways|hospitals)\//; // these rank below the general pages, unless the query names their subject
  static RELEASE_PAGES = /^(operate\/upgrading|CHANGELOG)/; // these rank low, unless the query is about releases
  static RELEASE_QUERY = /(up|down)grad|changelog|release notes|^\d+\.\d+\.\d+$/;
  static POINTER_LENGTH = 100; // a shorter section usually only links to another one
  // Words that other products use, and the manual's words for the same thing.
  static SYNONYMS = new Map(Object.entries({
    ack: "acknowledge", alert: "alarm", anonymise: "deidentify", average: "mean", charset: "character", connector: "driver uplink",
    consumer: "subscribe", copy: "duplicate", data: "value",
    datapoint: "tag", delete: "remove", docker: "container", email: "mail", endian: "order", endianness: "order",
    excel: "csv spreadsheet", failover: "redundant", folder: "directory", formula: "expression", graph: "trend", gui: "console", historian: "history",
    listener: "source listen", modify: "edit change", multiple: "several", offline: "outage respond unresponsive", output: "publish uplink",
    parse: "read", persistence: "buffer", plc: "controller device",
    plugin: "driver", prune: "delete retention", pseudonymise: "deidentify",
    reader: "source", relinquish: "release", reprocess: "resend", rpc: "command", send: "publish",
    slave: "unit server outstation", sql: "postgresql mariadb mysql", ssl: "tls", storage: "buffer",
    stuck: "stalled waiting", subscription: "subscribe", telemetry: "publish", transform: "edit map",
    ui: "console", uninstall: "purge", variable: "tag", writer: "destination",
  }).map(([word, others]) => [this.stem(word), others.split(" ").map(this.stem)]));

  /** Returns a word without its English ending. British and American spellings have the same stem. */
  static stem(word) {
    return word.toLowerCase().replace(/(...[iy])[sz](e[sd]?|ing|ations?)$/, "$1z").replace(/(...)our/, "$1or").replace(/tre(s?)$/, "ter$1")
      .replace(/dge?ments?$/, "dge").replace(/(..)ie[sd]$/, "$1y").replace(/(..[^su])s$/, "$1").replace(/(...)(ing|ed|e)$/, "$1")
      .replace(/(.....)ion$/, "$1").replace(/([gmnpt])\1$/, "$1");
  }

  /** Splits a text into words and numbers, so that spellings such as RS485 and RS-485, or OPCUA and OPC UA, are equal. */
  static words(text) {
    return text.replace(/\b(opc(?=[ud]a\b)|keep(?=alive\b)|set(?=up\b|points?\b))/gi, "$1 ")
      .replace(/\b(high[ -]availability|hot[ -]standby)\b/gi, "redundant pair")
      .replace(/\b(time|dead)[ -](stamp|band)/gi, "$1$2")
      .replace(/\b(?:status)?(bad)_?(?=\p{L})/giu, "$1") // OPC UA's BadTimeout is also written StatusBadTimeout or Bad_Timeout
      .match(/\p{L}\d+|\p{L}+|\d+/gu) ?? [];
  }

  /** Returns the words that are not stop words, or all words if there are no others. */
  static significant(words) {
    const others = words.filter((word) => !ManualSearch.STOP_WORDS.has(word));
    return others.length ? others : words;
  }

  /** Takes the entries of search_index.py. */
  constructor(sections) {
    this.postings = new Map(); // stem → section → weighted frequency
    const byWord = new Map(); // the same maps, so that each word is stemmed only once
    const add = (section, text, weight) => {
      const lists = new Set();
      for (const word of ManualSearch.words(text)) {
        if (!byWord.has(word)) {
          const stem = ManualSearch.stem(word);
          if (!this.postings.has(stem)) this.postings.set(stem, new Map());
          byWord.set(word, this.postings.get(stem));
        }
        const frequencies = byWord.get(word);
        frequencies.set(section, (frequencies.get(section) ?? 0) + weight);
        lists.add(frequencies);
      }
      return lists;
    };
    this.count = sections.length;
    const meanLength = sections.reduce((sum, section) => sum + section[3].length, 0) / this.count;
    for (const [url, page, heading, text, parents, labels, chapter] of sections) {
      const section = { url, chapter, page, heading, text };
      const fileName = url.split(".")[0].replace(/\/index$/, "").split("/").pop();
      // For the titles and for each passage, the postings of their words.
      section.subject = add(section, `${page} ${fileName}`, 1.5);
      section.titles = new Set([...add(section, heading || page, 6), ...section.subject, ...add(section, parents, 1.5)]);
      const title = (heading || page).toLowerCase().replace("edge gateway", "");
      section.titleStems = ManualSearch.significant(ManualSearch.words(title)).map(ManualSearch.stem);
      section.passages = text.split("\n").map((passage) => add(section, passage, 1 / (0.4 + 0.6 * text.length / meanLength)));
      add(section, labels, 1.5);
    }
  }

  /** Returns the stems that a term matches, each with its weight and postings, and the term's frequencies and rarity. */
  lookUp(term) {
    const synonyms = ManualSearch.SYNONYMS.get(term) ?? [];
    const isPrefix = term.length >= 4 || !this.postings.has(term);
    const [matches, frequencies] = [[], new Map()];
    for (const [stem, postings] of this.postings) {
      const weight = stem === term ? 1 : synonyms.includes(stem) ? 0.7 : isPrefix && stem.startsWith(term) ? 0.5 : 0;
      if (!weight) continue;
      matches.push({ stem, weight, postings });
      for (const [section, frequency] of postings) frequencies.set(section, (frequencies.get(section) ?? 0) + frequency * weight);
    }
    return { matches, frequencies, rarity: Math.log(1 + this.count / (frequencies.size || 1)) };
  }

  /** Adds the score of a section's best passage to its BM25 score, so that one row of a long table can be found. */
  static score(section, terms) {
    const sum = (weigh) => terms.reduce((total, term) => total + term.rarity * weigh(term), 0);
    const coverage = (passage) => sum(({ matches }) => matches.reduce(
      (best, { weight, postings }) => (passage.has(postings) || section.titles.has(postings) ? Math.max(best, weight) : best), 0));
    const saturate = (frequency = 0) => frequency / (frequency + 1.4);
    return sum(({ frequencies }) => saturate(frequencies.get(section))) + 0.6 * Math.max(...section.passages.map(coverage));
  }

  /** Returns the weight of a section's page for a query. */
  static pageWeight({ url, chapter, subject }, terms, phrase) {
    if (ManualSearch.RELEASE_PAGES.test(url)) return ManualSearch.RELEASE_QUERY.test(phrase) ? 1 : 0.6;
    const isNamed = terms.some(({ matches }) => matches.some(({ postings }) => subject.has(postings)));
    return ManualSearch.CHAPTER_WEIGHTS[chapter] ?? (ManualSearch.SPECIAL_PAGES.test(url) && !isNamed ? 0.85 : 1);
  }

  /** Returns { sections, stems, missing }: the matches, best first, the stems that were found, and the words that were not. */
  find(query) {
    const all = ManualSearch.words(query.replace(/\bcan (i|we|you|it|the)\b/gi, "").toLowerCase());
    const words = new Map(ManualSearch.significant(all).map((word) => [ManualSearch.stem(word), word]));
    const terms = [...words].map(([stem, word]) => ({ word, ...this.lookUp(stem) }));
    const stems = new Set(terms.flatMap(({ matches }) => matches.map(({ stem }) => stem)));
    const missing = terms.filter(({ matches }) => !matches.length).map(({ word }) => word);
    const candidates = new Set(terms.flatMap(({ frequencies }) => [...frequencies.keys()]));
    const phrase = query.trim().toLowerCase();
    const ranked = [...candidates].map((section) => {
      const hasPhrase = all.length > 1 && `${section.page} ${section.heading} ${section.text}`.toLowerCase().includes(phrase);
      const isTitle = !section.heading && section.page.toLowerCase() === phrase;
      // A heading that has only words of the query is about the query; in a longer one, they may be incidental.
      const titleShare = section.titleStems.filter((stem) => stems.has(stem)).length / (section.titleStems.length || 1);
      const isPointer = titleShare < 1 && section.text.length < ManualSearch.POINTER_LENGTH;
      const weight = (hasPhrase ? 1.6 : 1) * (isTitle ? 1.4 : 1) * (isPointer ? 0.65 : 1) * (1 + 0.2 * titleShare ** 2);
      // A query that repeats a page's title of several words asks for that page, in whichever chapter it is.
      const isRequested = !section.heading && titleShare === 1 && terms.length > 1 && terms.length === section.titleStems.length;
      const pageWeight = isRequested ? 1 : ManualSearch.pageWeight(section, terms, phrase);
      return [section, ManualSearch.score(section, terms) * weight * pageWeight];
    });
    return { sections: ranked.sort((a, b) => b[1] - a[1]).map(([section]) => section), stems, missing };
  }

  /** Returns the passage of a text that has most of the stems, as [text, isMatch] pairs. */
  static excerpt(text, stems) {
    const length = 56; // words and separators
    const parts = text.split(/(\p{L}\d+|\p{L}+|\d+)/u);
    const matches = parts.map(ManualSearch.stem).map((stem) => stems.has(stem) && stem);
    let [start, best] = [0, 0];
    matches.forEach((stem, index) => {
      const found = stem ? new Set(matches.slice(index, index + length / 2)).size : 0;
      if (found > best) [start, best] = [index < length / 2 ? 0 : index - 8, found];
    });
    const passage = parts.slice(start, start + length).map((part, index) => [part, Boolean(matches[start + index])]);
    return [[start ? "… " : "", false], ...passage, [start + length < parts.length ? " …" : "", false]];
  }
}
