package lockstead_test

import (
	"encoding/pem"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstead"
)

func write(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// secured returns the address of a node that lets in the key lsk_good, and makes clients trust it.
func secured(t *testing.T) string {
	table := newCluster()
	node := newMock(t, func(w http.ResponseWriter, r call) {
		if r.Op == "livez" || r.header.Get("Authorization") == "Bearer lsk_good" {
			table.answer(w, r)
			return
		}
		w.Header().Set("Lockstead-Cluster", "ours")
		http.Error(w, `{"error":{"code":"unauthenticated","message":"no such key"}}`, 401)
	})
	node.StartTLS()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: node.Certificate().Raw})
	t.Setenv("LOCKSTEAD_CA", write(t, filepath.Join(t.TempDir(), "ca.pem"), string(ca)))
	return node.URL
}

func TestKeyComesFromTheVariableOrElseFromTheFile(t *testing.T) {
	node := secured(t)
	for name, test := range map[string]struct{ file, variable string }{
		"saved by an editor": {"\ufeff lsk_good \r\n", ""},
		"UTF-16":             {"\xff\xfel\x00s\x00k\x00_\x00g\x00o\x00o\x00d\x00", ""},
		"wrong file":         {"lsk_bad", "lsk_good"},
		"empty file":         {"", "lsk_good"},
	} {
		t.Setenv("LOCKSTEAD_KEY_FILE", write(t, filepath.Join(t.TempDir(), "key"), test.file))
		t.Setenv("LOCKSTEAD_KEY", test.variable)
		if _, err := connect(t, node).Acquire(t.Context(), name, 0, 0); err != nil {
			t.Error(name, err)
		}
	}
}

func TestKeyFileIsReadAgainWhenItsKeyIsRefused(t *testing.T) {
	file := write(t, filepath.Join(t.TempDir(), "key"), "lsk_old")
	client := connect(t, secured(t), lockstead.KeyFile(file))
	if _, err := client.Acquire(t.Context(), "a", 0, 0); !errors.Is(err, lockstead.ErrRefused) {
		t.Error(err)
	}
	write(t, file, "lsk_good")
	if _, err := client.Acquire(t.Context(), "a", 0, 0); err != nil {
		t.Error(err)
	}
}

func TestLongestJWTFitsAKeyFileButIsNoPath(t *testing.T) {
	jwt := "eyJ.secret-_." + strings.Repeat("a", 8192-13)
	file := write(t, filepath.Join(t.TempDir(), "key"), "\ufeff"+jwt+"\r\n")
	if _, err := lockstead.New("https://127.0.0.1:1", lockstead.KeyFile(file)); err != nil {
		t.Error(err)
	}
	if _, err := lockstead.New("https://127.0.0.1:1", lockstead.KeyFile(jwt)); err == nil || strings.Contains(err.Error(), "secret") {
		t.Error(err)
	}
}

func TestUnusableKeyFileIsNamedButNotShown(t *testing.T) {
	folder := t.TempDir()
	for _, file := range []string{
		folder,
		filepath.Join(folder, "missing"),
		write(t, filepath.Join(folder, "empty"), "\n"),
		write(t, filepath.Join(folder, "two"), "lsk_secret\nlsk_secret"),
		write(t, filepath.Join(folder, "long"), strings.Repeat("lsk_secret", 1000)),
	} {
		_, err := lockstead.New("https://127.0.0.1:1", lockstead.KeyFile(file))
		if err == nil || !strings.Contains(err.Error(), file) || strings.Contains(err.Error(), "secret") {
			t.Error(file, err)
		}
	}
}
