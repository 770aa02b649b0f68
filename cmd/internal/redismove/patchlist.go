package redismove

// This file patches a large list. The indexes of a queue shift all the time, so it finds an element
// in the middle on both sides, and walks from there to each end. Where the sides first differ, it
// cuts off the target's rest, and pushes the source's.

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"
)

const (
	// maxWalkElements limits a page of a walk.
	maxWalkElements = 2048
	// landmark is the number of elements by which a walk finds its place again.
	landmark = 4
	// maxMisses is how often in a row a walk may lose its place.
	maxMisses = 8
)

// start is an element that both sides have, with its distances from one end.
type start struct {
	element      string
	ours, theirs int
}

func (p *pair) patchList(ctx context.Context, k *key, onlyEnds bool) error {
	find := p.findMiddle
	if onlyEnds {
		find = p.findEnds
	}
	starts, length, err := find(ctx, k)
	if err != nil {
		return err
	}
	count := int(min(max(pageBytes*int64(length)/k.bytes, 1), maxWalkElements))
	var walks errgroup.Group // no context: a write that is canceled may still be applied
	for end, s := range starts {
		w := &walk{from: p.from, name: k.name, end: end, left: s.theirs, seen: []string{s.element}, count: count}
		walks.Go(func() error { return p.patchEnd(ctx, k, w, s.ours) })
	}
	return walks.Wait()
}

// findEnds returns a start near each end, if it finds an element there that is not ambiguous.
func (p *pair) findEnds(ctx context.Context, k *key) (starts map[listEnd]start, length int, err error) {
	const firstMargin, growth = 128, 8
	answer, err := p.to.one(ctx, "LLEN", k.stored)
	starts, length = map[listEnd]start{}, int(number(answer))
	for end, rank := range map[listEnd]int{head: 1, tail: -1} {
		for margin := firstMargin; margin < length/2 && err == nil; margin *= growth {
			var ours []string
			var theirs []any
			ours, err = end.read(ctx, p.to, k.stored, margin, margin)
			if len(ours) == 0 {
				break
			}
			theirs, err = p.from.all(ctx, command{"LPOS", k.name, ours[0], "RANK", rank, "COUNT", 2, "MAXLEN", growth * margin}, command{"LLEN", k.name})
			if found := list(at(theirs, 0)); len(found) == 1 {
				starts[end] = start{ours[0], margin, max(position{int(number(found[0])), int(number(theirs[1]))}.distance(end), 0)}
				break
			}
		}
	}
	return starts, length, err
}

// position is the place of an element in a list.
type position struct{ index, length int }

// distance returns the number of elements between the position and an end.
func (p position) distance(end listEnd) int {
	if end == head {
		return p.index
	}
	return p.length - 1 - p.index
}

// findMiddle returns the same start for both ends. If the source lacks the target's middle, the
// target begins anew with the source's.
func (p *pair) findMiddle(ctx context.Context, k *key) (starts map[listEnd]start, length int, err error) {
	var theirs position
	element, ours, err := middleOf(ctx, p.to, k.stored)
	if err == nil {
		theirs, err = locate(ctx, p.from, k.name, element, ours.index)
	}
	if errors.Is(err, errChanged) {
		element, theirs, err = middleOf(ctx, p.from, k.name)
		if err == nil {
			ours, err = position{0, 1}, p.write(ctx, command{"DEL", k.stored}, command{"RPUSH", k.stored, element})
		}
	}
	return map[listEnd]start{
		head: {element, ours.distance(head), theirs.distance(head)},
		tail: {element, ours.distance(tail), theirs.distance(tail)},
	}, theirs.length, err
}

// middleOf returns errChanged if the list is empty.
func middleOf(ctx context.Context, side server, name string) (string, position, error) {
	length, err := side.one(ctx, "LLEN", name)
	if err != nil {
		return "", position{}, err
	}
	middle := position{int(number(length) / 2), int(number(length))}
	element, err := side.one(ctx, "LINDEX", name, middle.index)
	if err == nil && element == nil {
		err = errChanged
	}
	return text(element), middle, err
}

// locate finds an element, by preference at a likely index. It returns errChanged if there is none.
func locate(ctx context.Context, side server, name, element string, likely int) (position, error) {
	answers, err := side.all(ctx, command{"LINDEX", name, likely}, command{"LPOS", name, element}, command{"LLEN", name})
	if err != nil {
		return position{}, err
	}
	found := position{int(number(answers[1])), int(number(answers[2]))}
	if answers[0] == element {
		found.index = likely
	}
	if answers[1] == nil || found.index >= found.length {
		return found, errChanged
	}
	return found, nil
}

// patchEnd makes the target's last elements towards one end those of a walk. It counts from that
// end, so the other end may change meanwhile.
func (p *pair) patchEnd(ctx context.Context, k *key, w *walk, unread int) error {
	for !w.done {
		page, err := w.next(ctx)
		if err != nil {
			return err
		}
		p.members.Add(int64(len(page)))
		if unread > 0 && len(page) > 0 {
			ours, err := w.end.read(ctx, p.to, k.stored, unread-1, max(unread-len(page), 0))
			if err != nil {
				return err
			}
			for len(ours) > 0 && ours[0] == page[0] {
				ours, page, unread = ours[1:], page[1:], unread-1
			}
		}
		var commands []command
		if unread > 0 && (len(page) > 0 || w.done) {
			commands, unread = append(commands, w.end.trim(k.stored, unread)), 0
		}
		if err := p.write(ctx, append(commands, w.end.push(k.stored, page)...)...); err != nil {
			return err
		}
	}
	return nil
}

// listEnd is the head or the tail.
type listEnd bool

const head, tail listEnd = true, false

// read returns the elements from the distance far to the distance near, in this order.
func (e listEnd) read(ctx context.Context, side server, name string, far, near int) ([]string, error) {
	if e == tail {
		answer, err := side.one(ctx, "LRANGE", name, -far-1, -near-1)
		return texts(answer), err
	}
	answer, err := side.one(ctx, "LRANGE", name, near, far)
	elements := texts(answer)
	slices.Reverse(elements)
	return elements, err
}

func (e listEnd) trim(name string, n int) command {
	if e == head {
		return command{"LTRIM", name, n, -1}
	}
	return command{"LTRIM", name, 0, -n - 1}
}

func (e listEnd) push(name string, elements []string) []command {
	if len(elements) == 0 {
		return nil
	}
	push := command{"RPUSH", name}
	if e == head {
		push[0] = "LPUSH"
	}
	for _, element := range elements {
		push = append(push, element)
	}
	return []command{push}
}

// walk reads a list of the source from some element to one end. Its pages overlap, so that it
// neither skips nor repeats an element when others come and go at that end.
type walk struct {
	from  server
	name  string
	end   listEnd
	seen  []string // the last elements that were passed
	left  int      // the distance of the last one from the end
	count int      // elements of a page
	slack int      // how far the list may shift between two pages; 0 until it has shifted
	done  bool
}

func (w *walk) next(ctx context.Context) ([]string, error) {
	for range maxMisses {
		near := w.left - w.count - w.slack
		if near < w.count/2 { // the last few elements may be popped before another page
			near = 0
		}
		page, err := w.end.read(ctx, w.from, w.name, w.left+len(w.seen)-1+w.slack, near)
		if err != nil {
			return nil, err
		}
		if after, found := nearest(page, w.seen, len(page)-(w.left-near)); found {
			w.seen, w.left, w.done = page[max(len(page)-landmark, 0):], near, near == 0
			w.count = min(max(pageBytes*len(page)/(member(page).bytes()+1), 1), maxWalkElements)
			return page[after:], nil
		}
		w.slack = min(max(2*w.slack, w.count/16, landmark), 2*w.count+landmark)
		found, err := locate(ctx, w.from, w.name, w.seen[len(w.seen)-1], 0)
		if err != nil {
			return nil, err
		}
		w.left = found.distance(w.end)
	}
	return nil, errChanged
}

// nearest finds a run of elements in a page, and returns the index behind it. Of several, it takes
// the one that is nearest to the expected index.
func nearest(page, run []string, expected int) (after int, found bool) {
	for shift := 0; expected-shift >= len(run) || expected+shift <= len(page); shift++ {
		for _, after := range [2]int{expected - shift, expected + shift} {
			if after >= len(run) && after <= len(page) && slices.Equal(page[after-len(run):after], run) {
				return after, true
			}
		}
	}
	return 0, false
}
