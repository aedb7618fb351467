// Draws the results of /api/v1/history/trend as SVG. Times are UTC milliseconds, and sizes are pixels.
"use strict";
window.trendChart = (() => {
  const COLOURS = ["#1592a8", "#d9730d", "#8a63d2", "#2f9e44", "#d6459b", "#8d7b2a"];
  const HEIGHT = 360;
  const TOP = 28;
  const BOTTOM = HEIGHT - 46;
  const GAP = 8;
  const CHARACTER_WIDTH = 7.7;
  const LINE_HEIGHT = 15;
  const TIME_LABEL_WIDTH = 64;
  const BAD_HEIGHT = 6;
  const NARROWEST_BAND = 3;
  const NARROWEST_ZOOM = 4;
  const MOST_DOTS = 100;
  const ON_OFF = "on/off";

  const set = (element, attributes) => {
    for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
    return element;
  };
  const addShape = (parent, tag, attributes) =>
    parent.appendChild(set(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes));
  const addText = (parent, text, x, y, anchor) => addShape(parent, "text", { x, y, "text-anchor": anchor }).append(text);
  const addHtml = (parent, tag, properties) => parent.appendChild(Object.assign(document.createElement(tag), properties));

  const pointsOf = ({ before, points }) => (before ? [before, ...points] : points);
  const unitOf = ({ result: { last } }) => (typeof last?.value === "boolean" ? ON_OFF : (last?.unit ?? ""));

  // A value holds until the next step. A step to null ends the line: at a bad value, at a hole, and when the source
  // goes offline.
  const stepsOf = (result) => {
    const steps = pointsOf(result).map(([time, value, isGood]) => ({ time, value: isGood ? value : null }));
    const ends = [...result.holes, ...result.offline].map(([from]) => from);
    for (const time of [...ends, result.holds_until]) steps.push({ time: Math.max(time, result.since), value: null });
    return steps.sort((a, b) => a.time - b.time);
  };

  // Tags with the same unit share a scale. That of the booleans comes last, since it needs an axis least.
  const scalesOf = (lines) =>
    [...new Set(lines.map(unitOf))].sort((a, b) => (a === ON_OFF) - (b === ON_OFF)).map((unit) => {
      const steps = lines.filter((line) => unitOf(line) === unit).flatMap((line) => line.steps);
      const { ticks, share } = trendScales.valueScale(steps.map((step) => step.value).filter((value) => value !== null));
      return { unit, ticks, y: (value) => BOTTOM - share(value) * (BOTTOM - TOP) };
    });

  const axisWidth = (scale) => GAP + CHARACTER_WIDTH * Math.max(2, ...(scale?.ticks ?? []).map((tick) => tick.label.length));

  // The place of the period, between the axes of the first two scales
  const frameOf = (width, scales, since, until) => {
    const left = axisWidth(scales[0]);
    const right = Math.max(width - axisWidth(scales[1]), left + 1);
    const msPerPixel = Math.max(until - since, 1) / (right - left);
    const inside = (x) => Math.min(Math.max(x, left), right);
    const x = (time) => inside(left + (time - since) / msPerPixel);
    const timeAt = (position) => since + (position - left) * msPerPixel;
    return { width, left, right, since, until, inside, x, timeAt };
  };

  const drawTimeAxis = (svg, frame) => {
    const axis = addShape(svg, "g", { class: "time-axis" });
    const mostSteps = Math.max((frame.right - frame.left) / TIME_LABEL_WIDTH, 2);
    for (const { time, labels } of trendScales.timeTicks(frame.since, frame.until, mostSteps)) {
      const x = frame.x(time);
      addShape(axis, "path", { class: "grid-line", d: `M${x},${TOP}V${BOTTOM}` });
      labels.forEach((label, row) => addText(axis, label, x, BOTTOM + GAP + (row + 1) * LINE_HEIGHT, "middle"));
    }
  };

  const drawValueAxes = (svg, frame, [first, second, ...others]) => {
    const axes = addShape(svg, "g", { class: "value-axes" });
    if (first?.unit) addText(axes, first.unit, 0, GAP, "start");
    for (const { value, label } of first?.ticks ?? []) {
      addShape(axes, "path", { class: "grid-line", d: `M${frame.left},${first.y(value)}H${frame.right}` });
      addText(axes, label, frame.left - GAP, first.y(value), "end");
    }
    if (second?.unit) addText(axes, second.unit, frame.width, GAP, "end");
    for (const { value, label } of second?.ticks ?? []) addText(axes, label, frame.right + GAP, second.y(value), "start");
    const unlabelled = others.filter(({ unit }) => unit !== ON_OFF).map(({ unit }) => unit || "no unit");
    if (unlabelled.length) addText(axes, `own scale, without an axis: ${unlabelled.join(", ")}`, frame.width / 2, GAP, "middle");
  };

  const band = (frame, from, to) => ({ x: frame.x(from), width: Math.max(frame.x(to) - frame.x(from), NARROWEST_BAND) });

  const drawHoles = (svg, frame, result) => {
    for (const [from, to] of result.holes) {
      addShape(svg, "rect", { class: "hole", ...band(frame, from, to), y: TOP, height: BOTTOM - TOP });
    }
  };

  // Each tag with bad values has a row of its own, from the time axis upwards.
  const drawBadQuality = (svg, frame, { result, colour }, row) => {
    const bar = { class: "bad-quality", fill: colour, y: BOTTOM - row * BAD_HEIGHT, height: BAD_HEIGHT };
    const points = pointsOf(result);
    points.forEach(([time, , isGood], index) => {
      const end = points[index + 1]?.[0] ?? result.holds_until;
      if (!isGood) addShape(svg, "rect", { ...bar, ...band(frame, time, end) });
    });
  };

  const pathOf = (steps, frame, scale) => {
    let path = "";
    let isHeld = false;
    for (const { time, value } of steps) {
      if (isHeld) path += `H${frame.x(time)}`;
      if (value !== null) path += isHeld ? `V${scale.y(value)}` : `M${frame.x(time)},${scale.y(value)}`;
      isHeld = value !== null;
    }
    return path;
  };

  const drawLine = (svg, frame, scale, { steps, result, colour }) => {
    addShape(svg, "path", { class: "trace", stroke: colour, d: pathOf(steps, frame, scale) });
    if (result.points.length >= MOST_DOTS) return;
    for (const [time, value, isGood] of result.points) {
      if (isGood && value !== null) addShape(svg, "circle", { cx: frame.x(time), cy: scale.y(value), r: 2.5, fill: colour });
    }
  };

  // Tells onPoint the time under the pointer, or null. Tells onZoom the period that was dragged across.
  const followPointer = (svg, frame, onPoint, onZoom) => {
    const fullHeight = { y: TOP, height: BOTTOM - TOP };
    const cursor = addShape(svg, "rect", { class: "cursor", ...fullHeight });
    const area = addShape(svg, "rect", { class: "pointer-area", x: frame.left, width: frame.right - frame.left, ...fullHeight });
    const xOf = (event) => frame.inside(event.clientX - svg.getBoundingClientRect().left);
    let dragStart = null;

    const point = (event) => {
      const x = xOf(event);
      const start = dragStart ?? x;
      set(cursor, { x: Math.min(start, x), width: Math.max(Math.abs(x - start), 1) });
      onPoint(frame.timeAt(x));
    };
    const clear = () => {
      dragStart = null;
      set(cursor, { width: 0 });
      onPoint(null);
    };
    area.onpointermove = point;
    area.onpointercancel = clear;
    area.onpointerleave = (event) => {
      // The values stay after a tap.
      if (event.pointerType !== "touch") clear();
    };
    area.onpointerdown = (event) => {
      if (event.button !== 0) return;
      area.setPointerCapture(event.pointerId);
      dragStart = xOf(event);
      point(event);
    };
    area.onpointerup = (event) => {
      if (dragStart === null) return;
      const [from, to] = [dragStart, xOf(event)].sort((a, b) => a - b);
      dragStart = null;
      if (to - from >= NARROWEST_ZOOM) onZoom(frame.timeAt(from), frame.timeAt(to));
    };
  };

  const labelOf = (line, lines) => {
    const hasNamesake = lines.some((other) => other !== line && other.tag === line.tag);
    const isOwnTitle = line.title && !lines.some((other) => other !== line && other.tag === line.tag && other.title === line.title);
    const whose = isOwnTitle ? line.title : line.result.series;
    return hasNamesake && whose ? `${line.tag} of ${whose}` : line.tag;
  };

  // Each tag has a box that hides its line. Returns the function that shows the values of a time.
  const addLegend = (element, lines, onToggle) => {
    const legend = addHtml(element, "div", { className: "readings" });
    const clock = addHtml(legend, "span");
    const readings = lines.map((line) => {
      const label = addHtml(legend, "label");
      const box = addHtml(label, "input", { type: "checkbox", checked: true, onchange: () => onToggle(line, box.checked) });
      box.style.accentColor = line.colour;
      return addHtml(label, "span");
    });
    return (time) => {
      clock.textContent = `Time: ${time === null ? "-" : new Date(time).toLocaleString()}`;
      lines.forEach((line, index) => {
        const held = time === null ? null : line.steps.findLast((step) => step.time <= time);
        readings[index].textContent = `${labelOf(line, lines)}: ${held?.value ?? "-"}`;
      });
    };
  };

  // Replaces the element's content. Returns the function that fits the chart to a new width.
  const draw = (element, tags, since, until, onZoom) => {
    const lines = tags.map(({ tag, result }, index) => ({ tag, result, steps: stepsOf(result), colour: COLOURS[index], isShown: true }));
    const name = `Trend of ${lines.map((line) => line.tag).join(", ")}`;
    element.replaceChildren();
    const svg = addShape(element, "svg", { height: HEIGHT, role: "img", "aria-label": name });
    const showValues = addLegend(element, lines, (line, isShown) => {
      line.isShown = isShown;
      redraw();
    });

    const redraw = () => {
      const shown = lines.filter((line) => line.isShown);
      const scales = scalesOf(shown);
      const frame = frameOf(element.clientWidth, scales, since, until);
      svg.replaceChildren();
      for (const line of shown) drawHoles(svg, frame, line.result);
      drawTimeAxis(svg, frame);
      drawValueAxes(svg, frame, scales);
      const withBadValues = shown.filter((line) => pointsOf(line.result).some(([, , isGood]) => !isGood));
      withBadValues.forEach((line, row) => drawBadQuality(svg, frame, line, row));
      for (const line of shown) {
        drawLine(svg, frame, scales.find((scale) => scale.unit === unitOf(line)), line);
      }
      followPointer(svg, frame, showValues, onZoom);
      showValues(null);
    };
    redraw();
    return redraw;
  };

  return { COLOURS, draw };
})();
