package lockstead

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"regexp"
	"runtime"
	"strings"
)

// zoneFileBytesMax is far more than any real zone file takes.
const zoneFileBytesMax = 256 << 10

var (
	// zoneName matches IANA names, but not the paths and POSIX rules that TZ may also hold.
	zoneName = regexp.MustCompile(`^([A-Za-z_-]+|[A-Za-z]+(/[\w+-]+)+|[CEMP]ST\d[CEMP]DT)$`)
	zoneFile = regexp.MustCompile(`zoneinfo[^/]*/(?:posix/|right/)?(.+)$`)
	ruleText = regexp.MustCompile(`^[ -~]{1,128}$`)

	// etc is the directory with the host's zone. Only tests change it.
	etc = "/etc"
)

// zone is the time zone of a schedule.
type zone struct {
	name string // an IANA name
	// rule is the POSIX TZ rule that the host's clock follows. It tells the node that name is a guess, which the node then
	// checks: a container often has one zone's file under the name of another.
	rule string
}

// zoneOrHost returns the zone that the caller has named, or else that of this host.
func zoneOrHost(name string) (zone, error) {
	if name != "" {
		return zone{name: name}, nil
	}
	if host := hostZone(); host.name != "" {
		return host, nil
	}
	return zone{}, argumentError("the time zone of this host is unknown: set Zone to an IANA name, such as Europe/Berlin")
}

// hostZone returns the time zone that cron uses on this host. Its name is empty if it can't tell. Package time calls that
// zone "Local", so it is no help.
func hostZone() zone {
	if given := strings.TrimPrefix(os.Getenv("TZ"), ":"); given != "" && given != "/etc/localtime" {
		if match := zoneFile.FindStringSubmatch(given); match != nil {
			return zone{name: match[1]}
		}
		return zone{name: zoneName.FindString(given)}
	}
	if runtime.GOOS == "windows" { // Its clock follows no file, and its own names for zones are not IANA's.
		return zone{}
	}
	guess := zone{name: guessZoneName(), rule: readZoneRule()}
	if guess.rule == "UTC0" && (guess.name == "UTC" || guess.name == "Etc/UTC") {
		guess.rule = "" // There is nothing to check.
	}
	return guess
}

func guessZoneName() string {
	link, err := os.Readlink(etc + "/localtime")
	if errors.Is(err, fs.ErrNotExist) {
		return "UTC"
	}
	if match := zoneFile.FindStringSubmatch(link); match != nil {
		return match[1]
	}
	text, _ := os.ReadFile(etc + "/timezone")
	return zoneName.FindString(strings.TrimSpace(string(text)))
}

// readZoneRule returns the rule in /etc/localtime, or "" if there is none. From version 2 on, a TZif file ends with
// "\nRULE\n" (RFC 8536, section 3.3).
func readZoneRule() string {
	if info, err := os.Stat(etc + "/localtime"); err != nil || info.IsDir() || info.Size() == 0 {
		return "UTC0" // The clock shows UTC then, whatever the link or /etc/timezone says.
	}
	file, err := os.Open(etc + "/localtime")
	if err != nil {
		return ""
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, zoneFileBytesMax))
	data, isTZif := bytes.CutPrefix(data, []byte("TZif"))
	isCut := len("TZif")+len(data) == zoneFileBytesMax
	data, hasFooter := bytes.CutSuffix(data, []byte("\n"))
	start := bytes.LastIndexByte(data, '\n')
	if err != nil || !isTZif || isCut || !hasFooter || start < 0 || data[0] < '2' {
		return ""
	}
	return string(ruleText.Find(data[start+1:]))
}
