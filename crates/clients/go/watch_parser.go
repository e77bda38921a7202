package lockstead

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
)

// lineBytesMax limits a line, and the data of a block. A state is one line of up to about 100 MB.
const lineBytesMax = 128 << 20

var errLineTooLong = fmt.Errorf("a line of the event stream is longer than %d MiB", lineBytesMax>>20)

// block is the fields of one server-sent event. A sign of life has at most an id.
type block struct {
	event, id string
	data      []byte
}

// readBlock returns the next whole block. One that is cut off is an error.
func readBlock(stream *bufio.Reader) (block, error) {
	var b block
	for {
		line, err := readLine(stream)
		if err != nil {
			return block{}, err
		} else if len(line) == 0 {
			return b, nil
		}
		field, value, _ := bytes.Cut(line, []byte(":"))
		value = bytes.TrimPrefix(value, []byte(" "))
		switch string(field) {
		case "event":
			b.event = string(value)
		case "id":
			b.id = string(value)
		case "data":
			if b.data == nil {
				b.data = value
			} else if b.data = append(append(b.data, '\n'), value...); len(b.data) > lineBytesMax {
				return block{}, errLineTooLong
			}
		}
	}
}

// readLine returns a line without its LF or CRLF. bufio.Scanner would search a long line again after each read.
func readLine(stream *bufio.Reader) ([]byte, error) {
	var parts [][]byte
	for length := 0; ; {
		part, err := stream.ReadSlice('\n')
		if length += len(part); length > lineBytesMax {
			return nil, errLineTooLong
		}
		parts = append(parts, bytes.Clone(part))
		if err == nil {
			line := bytes.Join(parts, nil)
			return bytes.TrimSuffix(line[:len(line)-1], []byte("\r")), nil
		} else if err != bufio.ErrBufferFull {
			return nil, err
		}
	}
}

// decode returns the event in a block, without its id, or nil if the block has none for the caller. An error means that
// the stream is of no further use.
func (b block) decode() (*Event, error) {
	event := &Event{Type: EventType(b.event)}
	var isWhole bool
	switch event.Type {
	case EventState:
		var state struct{ Holds []Hold }
		isWhole = json.Unmarshal(b.data, &state) == nil && state.Holds != nil &&
			!slices.ContainsFunc(state.Holds, func(h Hold) bool { return !h.isWhole() })
		event.Holds = state.Holds
	case EventHeld, EventRenewed, EventDone, EventCooldown, EventEnded:
		isWhole = json.Unmarshal(b.data, &event.Hold) == nil && event.Hold.isWhole()
	case "end":
		var body struct{ Error struct{ Message string } }
		_ = json.Unmarshal(b.data, &body) // The stream ends with or without a reason.
		return nil, fmt.Errorf("the node ended the stream%s", ifAny(": %s", body.Error.Message))
	default:
		return nil, nil
	}
	if !isWhole {
		return nil, fmt.Errorf("an event %q is malformed", b.event)
	}
	return event, nil
}

func (h Hold) isWhole() bool { return h.Name != "" && h.Fence > 0 }
